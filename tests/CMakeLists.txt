# All tests. One ctest entry per GoogleTest case, so that a failure has a name and every case a
# process of its own; the cases are listed when ctest starts, never during the build.
include(GoogleTest)
include(modules.cmake)

add_library(test_program OBJECT test_program.cpp)
target_link_libraries(test_program PRIVATE cinnabar_flags)
target_compile_definitions(test_program PRIVATE SOURCE_TREE="${cinnabar_SOURCE_DIR}"
                                                BUILD_TREE="${cinnabar_BINARY_DIR}")

# mold links the many test programs faster. The product keeps the system's linker.
include(CheckLinkerFlag)
check_linker_flag(CXX -fuse-ld=mold CINNABAR_HAS_MOLD)

# cinnabar_test(NAME SOURCES file ... LIBRARIES room-or-target ... [LABELS label] [TIMEOUT seconds]
#               [FULL pattern ...] [UNOPTIMISED])
# makes the executable test_NAME and the ctest entries NAME.Suite.Case. The cases that match a FULL
# pattern run only in `tools/test --full`. UNOPTIMISED compiles the sources in 60 % of the time; it
# suits tests that spend their time in the libraries.
function(cinnabar_test NAME)
    cmake_parse_arguments(PARSE_ARGV 1 TEST "UNOPTIMISED" "LABELS;TIMEOUT" "SOURCES;LIBRARIES;FULL")
    if(TEST_UNPARSED_ARGUMENTS)
        message(FATAL_ERROR "cinnabar_test(${NAME}): not understood: ${TEST_UNPARSED_ARGUMENTS}")
    endif()
    if(NOT TEST_TIMEOUT)
        set(TEST_TIMEOUT 300)
    endif()
    if(CINNABAR_SANITIZE)    # The crash searches take about ten times as long.
        math(EXPR TEST_TIMEOUT "4 * ${TEST_TIMEOUT}")
    endif()
    set(libraries)
    foreach(library IN LISTS TEST_LIBRARIES)
        if(TARGET cinnabar_${library})
            set(library cinnabar::${library})
        endif()
        list(APPEND libraries ${library})
    endforeach()

    add_executable(test_${NAME} ${TEST_SOURCES})
    target_include_directories(test_${NAME} PRIVATE ${cinnabar_SOURCE_DIR}/engine
                               ${cinnabar_SOURCE_DIR}/engine/include ${cinnabar_SOURCE_DIR}/tests)
    target_link_libraries(test_${NAME} PRIVATE ${libraries} cinnabar_flags test_program
                          GTest::gtest_main)
    if(CINNABAR_HAS_MOLD AND NOT CMAKE_CROSSCOMPILING)
        target_link_options(test_${NAME} PRIVATE -fuse-ld=mold)
    endif()
    if(TEST_UNOPTIMISED)
        target_link_libraries(test_${NAME} PRIVATE cinnabar_unoptimised)
    endif()
    set(properties TIMEOUT ${TEST_TIMEOUT})
    if(TEST_LABELS)
        list(APPEND properties LABELS ${TEST_LABELS})
    endif()
    set(discovery DISCOVERY_MODE PRE_TEST DISCOVERY_TIMEOUT 60 NO_PRETTY_TYPES NO_PRETTY_VALUES
                  TEST_PREFIX "${NAME}.")
    if(TEST_FULL)
        list(JOIN TEST_FULL ":" long_cases)
        gtest_discover_tests(test_${NAME} ${discovery} TEST_FILTER "${long_cases}"
                             PROPERTIES TIMEOUT ${TEST_TIMEOUT} LABELS full)
        list(APPEND discovery TEST_FILTER "-${long_cases}")
    endif()
    gtest_discover_tests(test_${NAME} ${discovery} PROPERTIES ${properties})
endfunction()

# The links beside gRPC, as CINNABAR_TEST_LINK names them (ipc/branches.hpp).
set(other_links direct)
if(CINNABAR_WITH_UCX)
    list(APPEND other_links ucx)
endif()
# Runs those cases of test_NAME again that match the filter, on each of them.
function(cinnabar_test_on_other_links NAME FILTER)
    foreach(link IN LISTS other_links)
        gtest_discover_tests(test_${NAME} DISCOVERY_MODE PRE_TEST DISCOVERY_TIMEOUT 60
            NO_PRETTY_TYPES NO_PRETTY_VALUES TEST_PREFIX "${link}." TEST_FILTER "${FILTER}"
            PROPERTIES TIMEOUT 900 ENVIRONMENT CINNABAR_TEST_LINK=${link})
    endforeach()
endfunction()

# cinnabar_hooked_test(NAME SOURCES file ... [LIBRARIES target ...] [LABELS label]
#                      [TIMEOUT seconds] [FULL pattern ...])
# is the same with the sources and the engine in the hook build (engine/crashkit/sim/hooks.hpp);
# nothing where that cannot be, as under a sanitizer. LIBRARIES may not name rooms: the simulator is
# there, and a plain engine beside the hooked one would hide accesses.
function(cinnabar_hooked_test NAME)
    cmake_parse_arguments(PARSE_ARGV 1 TEST "" "LABELS;TIMEOUT" "SOURCES;LIBRARIES;FULL")
    get_property(rooms GLOBAL PROPERTY CINNABAR_ROOMS)
    foreach(library IN LISTS TEST_LIBRARIES)
        if(library IN_LIST rooms)
            message(FATAL_ERROR "cinnabar_hooked_test(${NAME}): the room ${library} would be plain")
        endif()
    endforeach()
    if(TARGET cinnabar_hooked)
        cinnabar_test(${NAME} ${ARGN} LIBRARIES hooked)
    endif()
endfunction()

# Of tests that take minutes: begun first, they do not run alone at the end.
set(cost_long 1000)

# Tests of the code, which also run under sanitizers.
set(folders base os wait locks format medium pool log raft node services backup ipc crashkit/sim
    bench property commit verify/commit verify/session verify/log crashkit/crash crashkit/directory
    bindings libraft fuzz)
list(APPEND folders verify/raft cli crashkit/instructions)
if(CINNABAR_SANITIZE MATCHES fuzzer)
    set(folders fuzz)
endif()
if(NOT CINNABAR_SANITIZE)
    # Tests of the house and of whole programs.
    list(APPEND folders model dax disk_faults embedding golden examples layering packaging release
         tidy go toolchain)
endif()
if(CMAKE_CROSSCOMPILING)
    # The other tests start programs, or need more libraries than tools/aarch64 unpacks.
    set(folders base format medium pool log node)
endif()
if(CINNABAR_PROCESSOR STREQUAL "aarch64")
    # These execute x86 instructions, or start an x86 kernel.
    list(REMOVE_ITEM folders verify/log crashkit/crash crashkit/directory crashkit/instructions dax)
    list(APPEND folders aarch64)
endif()
foreach(folder IN LISTS folders)
    add_subdirectory(${folder})
endforeach()
cinnabar_list_modules()
