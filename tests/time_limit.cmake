# ctest reads this file before the tests. Many tests have a time limit that suits their long
# searches. With CINNABAR_TEST_SECONDS in the environment, as tools/test sets it for the short
# searches, no limit is longer than that, so that a test that hangs costs little.
if(NOT "$ENV{CINNABAR_TEST_SECONDS}" MATCHES "^[0-9]+$")
    return()
endif()

function(set_tests_properties)
    cmake_parse_arguments(PARSE_ARGV 0 given "" "" "")
    set(words)
    set(previous)
    foreach(word IN LISTS given_UNPARSED_ARGUMENTS)
        if(previous STREQUAL "TIMEOUT" AND word GREATER "$ENV{CINNABAR_TEST_SECONDS}")
            set(word $ENV{CINNABAR_TEST_SECONDS})
        endif()
        string(APPEND words " [==[${word}]==]")
        set(previous "${word}")
    endforeach()
    cmake_language(EVAL CODE "_set_tests_properties(${words})")
endfunction()
