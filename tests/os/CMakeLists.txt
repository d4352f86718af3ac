cinnabar_test(os SOURCES os_test.cpp sandbox_test.cpp LIBRARIES os UNOPTIMISED)
