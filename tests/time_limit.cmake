# ctest reads this file before the tests. Many tests have a time limit that suits their long
# searches. With CINNABAR_TEST_SECONDS in the environment, as tools/test sets it for the short
# searches, no limit is longer than that, so that a test that hangs costs little.
if(NOT "$ENV{CINNABAR_TEST_SECONDS}" MATCHES "^[0-9]+$")
    return()
endif()

# These take up to four minutes on a busy machine, and keep their own limits.
set(slow_tests directory.own_pools directory.real_programs kit.crash_run)

function(set_tests_properties)
    cmake_parse_arguments(PARSE_ARGV 0 given "" "" "")
    set(most $ENV{CINNABAR_TEST_SECONDS})
    list(FIND slow_tests "${ARGV0}" slow)
    set(words)
    set(previous)
    foreach(word IN LISTS given_UNPARSED_ARGUMENTS)
        if(previous STREQUAL "TIMEOUT" AND slow EQUAL -1 AND word GREATER most)
            set(word ${most})
        endif()
        string(APPEND words " [==[${word}]==]")
        set(previous "${word}")
    endforeach()
    cmake_language(EVAL CODE "_set_tests_properties(${words})")
endfunction()
