cinnabar_test(sim SOURCES crash_medium_test.cpp explore_test.cpp lazy_search_test.cpp
                          lazy_sums_test.cpp pair_cover_test.cpp scheduler_test.cpp
                          sparse_bytes_test.cpp LIBRARIES sim)
target_compile_options(test_sim PRIVATE -O1)    # It compiles faster, and searches fast enough.
