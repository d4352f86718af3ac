# The Raft log store. Its crash tests are in verify/raft.
cinnabar_test(raft SOURCES changes_test.cpp opening_test.cpp space_test.cpp LIBRARIES raft
              UNOPTIMISED)
