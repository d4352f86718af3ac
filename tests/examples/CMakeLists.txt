# The examples run, the manual shows their code, and its links resolve.
cinnabar_tests_start(cinnabar_program ALL_OF bindings/examples)

add_test(NAME examples.manual
         COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/manual_test.py)
add_test(NAME examples.reference
         COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/reference_test.py)
if(TARGET example_tally AND TARGET cinnabar_program)
    set(tutorial ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/tutorial_test.py
                 $<TARGET_FILE:example_tally> $<TARGET_FILE:cinnabar_program>)
    add_test(NAME examples.tutorial COMMAND ${tutorial} Service)
    if(TARGET cinnabar_crash_directory AND NOT CINNABAR_SANITIZE)
        add_test(NAME examples.tutorial_crash COMMAND ${tutorial} Crash)
        set_tests_properties(examples.tutorial_crash PROPERTIES LABELS crash TIMEOUT 600)
    endif()
endif()
if(TARGET example_first_log)
    add_test(NAME examples.first_log
             COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/first_log_test $<TARGET_FILE:example_first_log>)
endif()
if(TARGET example_own_backup)
    add_test(NAME examples.own_backup
             COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/own_backup_test $<TARGET_FILE:example_own_backup>)
endif()
if(TARGET example_first_transaction)
    add_test(NAME examples.first_transaction
             COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/first_transaction_test
                     $<TARGET_FILE:example_first_transaction>)
endif()
if(TARGET example_in_flight)
    add_test(NAME examples.in_flight
             COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/in_flight_test $<TARGET_FILE:example_in_flight>)
endif()
if(TARGET example_add_user)
    add_test(NAME examples.add_user
             COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/add_user_test $<TARGET_FILE:example_add_user>)
    add_test(NAME examples.orders COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/orders_test
             $<TARGET_FILE:example_orders> $<TARGET_FILE:example_key_value>)
    add_test(NAME examples.store
             COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/store_test $<TARGET_FILE:example_store>)
    add_test(NAME examples.raft_log
             COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/raft_log_test $<TARGET_FILE:example_raft_log>)
    add_test(NAME examples.guest_book
             COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/guest_book_test $<TARGET_FILE:example_guest_book>)
endif()
if(TARGET example_shards)
    add_test(NAME examples.shards
             COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/shards_test $<TARGET_FILE:example_shards>)
endif()
if(TARGET example_window_server)
    add_test(NAME examples.windows
             COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/windows_test $<TARGET_FILE:example_window_server>
                     $<TARGET_FILE:example_window_client>)
endif()
if(TARGET example_crash_test)
    add_test(NAME examples.crash_test
             COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/crash_test_test
                     $<TARGET_FILE:example_crash_test>)
endif()
if(TARGET example_crash_directory)
    add_test(NAME examples.crash_directory
             COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/crash_directory_test
                     $<TARGET_FILE:example_crash_directory>)
endif()
if(TARGET example_crash_test_hooked)
    target_compile_options(example_crash_test_hooked PRIVATE -g)    # The test runs addr2line.
    add_test(NAME examples.crash_test_hooked
             COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/hooked_crash_test_test
                     $<TARGET_FILE:example_crash_test_hooked>
                     ${cinnabar_SOURCE_DIR}/bindings/examples/crash_test.cpp)
endif()
# (A sanitizer is not preloaded.)
if(TARGET cinnabar_program AND NOT CINNABAR_SANITIZE)
    add_test(NAME examples.queue
             COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/queue_test $<TARGET_FILE:cinnabar_program>
                     ${cinnabar_SOURCE_DIR})
endif()
