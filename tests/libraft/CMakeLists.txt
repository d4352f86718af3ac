# libraft on cinnabar: its raft_io alone, real members under kills, and power failures.
cinnabar_tests_start(cinnabar_program libraft_member)

if(NOT TARGET cinnabar_libraft)
    return()
endif()
cinnabar_test(libraft SOURCES backend.cpp io_test.cpp LIBRARIES libraft raft UNOPTIMISED)

add_executable(libraft_example ${cinnabar_SOURCE_DIR}/bindings/libraft/example.c)
set_target_properties(libraft_example PROPERTIES C_EXTENSIONS ON)    # uv.h needs POSIX.
target_link_libraries(libraft_example PRIVATE cinnabar::libraft cinnabar_flags)
add_test(NAME libraft.example COMMAND sh -ec [[
    folder=$(mktemp -d); trap 'rm -r "$folder"' EXIT
    "$0" "$folder" 127.0.0.1:0; [ "$("$0" "$folder" 127.0.0.1:0)" = "the counter is 2" ]
    ]] $<TARGET_FILE:libraft_example>)
add_test(NAME libraft.full_disk
         COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/full_disk_test $<TARGET_FILE:libraft_example>)
set_tests_properties(libraft.full_disk PROPERTIES SKIP_RETURN_CODE 77)

if(NOT TARGET libraft_member)    # The benchmarks are not built.
    add_executable(libraft_member ${cinnabar_SOURCE_DIR}/bench/raft/libraft/member.cpp)
    target_link_libraries(libraft_member PRIVATE cinnabar::libraft cinnabar_flags)
endif()
set(scripts cluster)
set(environment MEMBER=$<TARGET_FILE:libraft_member> LIBRAFT_VERSION=${LIBRAFT_raft_VERSION}
    CINNABAR_TEST_AS_DISK=1 PYTHONPATH=${cinnabar_SOURCE_DIR}/tests)
if(TARGET cinnabar_program AND TARGET cinnabar_crash_directory AND NOT CINNABAR_SANITIZE)
    list(APPEND scripts power)
    list(APPEND environment CINNABAR_PROGRAM=$<TARGET_FILE:cinnabar_program>)
endif()
foreach(script IN LISTS scripts)
    add_test(NAME libraft.${script}
             COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/${script}_test.py)
    set_tests_properties(libraft.${script} PROPERTIES TIMEOUT 1800 ENVIRONMENT "${environment}")
endforeach()
if(TEST libraft.power)    # It takes minutes.
    set_tests_properties(libraft.power PROPERTIES LABELS full)
endif()
