cinnabar_test(locks SOURCES handler_turns_test.cpp LIBRARIES locks)
