# The Raft log store. It uses the log's public headers, except to record that a vote is durable and
# to look for a missing pool's mirror. No other user of the log needs those.
cinnabar_room(raft SOURCES batch.cpp index.cpp items.cpp raft.cpp replay.cpp space.cpp store.cpp
              USES log LIBRARIES Threads::Threads)
