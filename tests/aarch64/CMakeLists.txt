# This program replaces libpmem's flush and drain, so it is separate from the log's tests.
cinnabar_test(aarch64 SOURCES flush_test.cpp LIBRARIES log)
