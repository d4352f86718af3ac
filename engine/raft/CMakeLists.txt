# The Raft log store. Of the log, it uses only the public headers.
cinnabar_room(raft SOURCES batch.cpp index.cpp items.cpp raft.cpp replay.cpp space.cpp store.cpp
              USES log LIBRARIES Threads::Threads)
