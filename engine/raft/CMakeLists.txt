# The Raft log store. It uses the log's public headers, except to record that a vote is durable, to
# look for a missing pool's mirror, and to extend the log's metrics.
cinnabar_room(raft
    SOURCES batch.cpp index.cpp items.cpp metrics.cpp raft.cpp replay.cpp space.cpp store.cpp
    USES log LIBRARIES Threads::Threads)
