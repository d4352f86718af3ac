cinnabar_test(wait SOURCES completion_test.cpp LIBRARIES wait)
