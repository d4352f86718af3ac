cinnabar_test(sim SOURCES crash_medium_test.cpp explore_test.cpp lazy_search_test.cpp
                          lazy_sums_test.cpp pair_cover_test.cpp scheduler_test.cpp LIBRARIES sim)
