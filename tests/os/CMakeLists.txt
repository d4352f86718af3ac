cinnabar_test(os SOURCES os_test.cpp LIBRARIES os UNOPTIMISED)
