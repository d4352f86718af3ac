# Tests with real processes: the command line, and a writer that is killed.
cinnabar_tests_start(cinnabar_program without_call ALL_OF bindings/examples)

# These two kill programs of their own within milliseconds, which is too soon under a sanitizer.
if(NOT CINNABAR_SANITIZE)
    add_executable(kill_writer kill_writer.cpp real_text.cpp)
    target_link_libraries(kill_writer PRIVATE cinnabar::cinnabar cinnabar_flags)
    cinnabar_test(integration_kill
        SOURCES kill_test.cpp real_text.cpp
        LIBRARIES cinnabar::cinnabar
        LABELS integration)
    add_dependencies(test_integration_kill kill_writer)
endif()
if(TARGET cinnabar_ipc AND NOT CINNABAR_SANITIZE)
    add_executable(bank_node bank_node.cpp)
    cinnabar_test(integration_commit SOURCES commit_kill_test.cpp LIBRARIES ipc cinnabar_branches
                  LABELS integration TIMEOUT 900 UNOPTIMISED)
    target_link_libraries(bank_node PRIVATE cinnabar::ipc cinnabar_branches cinnabar_flags
                                            GTest::gtest)
    add_dependencies(test_integration_commit bank_node)
    cinnabar_test_on_other_links(integration_commit "*")
endif()

if(TARGET cinnabar_node_program AND TARGET example_editor)
    add_executable(released_file_server released_file_server.cpp)
    target_link_libraries(released_file_server PRIVATE cinnabar::ipc example_proto cinnabar_flags)
    foreach(name direct etcd exam file_server_upgrade hand_over serve trust txn word_count)
        add_test(NAME integration.${name}
                 COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/${name}_test.py)
        set(programs "CINNABAR_PROGRAM=$<TARGET_FILE:cinnabar_program>"
                     "RELEASED_FILE_SERVER=$<TARGET_FILE:released_file_server>"
                     "CINNABAR_LINKS=tcp$<$<BOOL:${CINNABAR_WITH_UCX}>:,ucx>"
                     "CINNABAR_EXAMPLES=$<TARGET_FILE_DIR:example_editor>")
        set_tests_properties(integration.${name} PROPERTIES
            LABELS integration TIMEOUT 240 ENVIRONMENT "${programs}")
    endforeach()
endif()

if(TARGET cinnabar_node_program)
    add_library(troubled_disk MODULE troubled_disk.cpp)
    target_link_libraries(troubled_disk PRIVATE cinnabar_flags)
    add_executable(filled_log filled_log.cpp)
    target_link_libraries(filled_log PRIVATE cinnabar::metrics cinnabar_flags cinnabar_unoptimised)
    add_executable(coordinated_commit coordinated_commit.cpp)
    target_link_libraries(coordinated_commit PRIVATE cinnabar::rpc cinnabar::services cinnabar_flags
                                                     cinnabar_unoptimised)
    add_executable(kv_writer kv_writer.cpp)
    target_link_libraries(kv_writer PRIVATE cinnabar::rpc cinnabar::services cinnabar_flags
                                            cinnabar_unoptimised)
    set(without_grpc cinnabar_node_program)
    if(TARGET cinnabar_node_without_grpc)
        set(without_grpc cinnabar_node_without_grpc)
        add_dependencies(started_by_tests_cli ${without_grpc})
    endif()
    set(programs "CINNABAR_PROGRAM=$<TARGET_FILE:cinnabar_program>" "CINNABAR_EXAMPLES="
                 "NODE_WITHOUT_GRPC=$<TARGET_FILE:${without_grpc}>"
                 "PYTHONPATH=${cinnabar_SOURCE_DIR}/tests"
                 "TROUBLED_DISK=$<TARGET_FILE:troubled_disk>"
                 "COORDINATED_COMMIT=$<TARGET_FILE:coordinated_commit>"
                 "FILLED_LOG=$<TARGET_FILE:filled_log>" "KV_WRITER=$<TARGET_FILE:kv_writer>")
    foreach(name alerts kv kv_live service without_grpc)
        add_test(NAME integration.${name}
                 COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/${name}_test.py)
        set_tests_properties(integration.${name} PROPERTIES
            LABELS integration TIMEOUT 240 SKIP_RETURN_CODE 77 ENVIRONMENT "${programs}")
        if(CINNABAR_SANITIZE)    # The preloaded library comes before the sanitizer's.
            set_property(TEST integration.${name} PROPERTY ENVIRONMENT_MODIFICATION
                         ASAN_OPTIONS=path_list_append:verify_asan_link_order=0)
        endif()
    endforeach()
endif()

if(TARGET cinnabar_node_program AND TARGET cinnabar_ipc)
    add_executable(bank_host bank_host.cpp)
    target_link_libraries(bank_host PRIVATE cinnabar::ipc cinnabar_branches cinnabar_flags
                                            GTest::gtest)
    foreach(link integration ${other_links})
        set(name ${link}.hosts)
        add_test(NAME ${name}
                 COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/hosts_test.py)
        set_tests_properties(${name} PROPERTIES
            LABELS integration TIMEOUT 3000 SKIP_RETURN_CODE 77 ENVIRONMENT
            "CINNABAR_PROGRAM=$<TARGET_FILE:cinnabar_program>;BANK_HOST=$<TARGET_FILE:bank_host>")
        if(link IN_LIST other_links)
            set_property(TEST ${name} APPEND PROPERTY ENVIRONMENT CINNABAR_TEST_LINK=${link})
            set_property(TEST ${name} PROPERTY LABELS full)
        endif()
    endforeach()
endif()

if(TARGET cinnabar_program)
    cinnabar_test(integration_tool
        SOURCES exit_code_test.cpp times_test.cpp
        LIBRARIES cinnabar_tool
        LABELS integration UNOPTIMISED)
    add_library(failing_msync MODULE failing_msync.cpp)
    target_link_libraries(failing_msync PRIVATE cinnabar_flags)
    add_library(blind_to_holes MODULE blind_to_holes.cpp)
    target_link_libraries(blind_to_holes PRIVATE cinnabar_flags)
    add_library(signal_at_fork MODULE signal_at_fork.cpp)
    target_link_libraries(signal_at_fork PRIVATE cinnabar_flags)
    add_library(shifted_clock MODULE shifted_clock.cpp)
    target_link_libraries(shifted_clock PRIVATE cinnabar_flags)
    add_executable(raft_writer raft_writer.cpp)
    target_link_libraries(raft_writer PRIVATE cinnabar::raft cinnabar_flags)
    set(names archive atomic backup backup_copy bad_input byte_class damage gaps large_records
              live_pool mirror round_trip salvage sentences user_text verbs atomic_oracle jobs raft)
    # These measure time, repeat the searches of tests/verify, or set limits that no sanitizer fits.
    if(NOT CINNABAR_SANITIZE)
        list(APPEND names bench bench_device bench_page crash failed_checks filter simulate system)
    endif()
    foreach(name IN LISTS names)
        add_test(NAME integration.${name}
                 COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/${name}_test.py)
        set(programs "CINNABAR_PROGRAM=$<TARGET_FILE:cinnabar_program>"
                     "PYTHONPATH=${cinnabar_SOURCE_DIR}/tests"
                     "CINNABAR_SANITIZE=${CINNABAR_SANITIZE}"
                     "BLIND_TO_HOLES=$<TARGET_FILE:blind_to_holes>"
                     "SIGNAL_AT_FORK=$<TARGET_FILE:signal_at_fork>"
                     "RAFT_WRITER=$<TARGET_FILE:raft_writer>"
                     "SHIFTED_CLOCK=$<TARGET_FILE:shifted_clock>"
                     "FAILING_MSYNC=$<TARGET_FILE:failing_msync>")
        list(APPEND programs "CINNABAR_LINKS=tcp$<$<BOOL:${CINNABAR_WITH_UCX}>:,ucx>")
        if(TARGET without_call)
            list(APPEND programs "WITHOUT_CALL=$<TARGET_FILE:without_call>")
        endif()
        set_tests_properties(integration.${name} PROPERTIES
            LABELS integration TIMEOUT 1800 ENVIRONMENT "${programs}")
        if(CINNABAR_SANITIZE)    # The preloaded libraries come before the sanitizer's.
            set_property(TEST integration.${name} PROPERTY ENVIRONMENT_MODIFICATION
                         ASAN_OPTIONS=path_list_append:verify_asan_link_order=0)
        endif()
    endforeach()
endif()
