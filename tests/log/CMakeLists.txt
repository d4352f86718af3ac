# The tests of engine/log.
cinnabar_test(log
    SOURCES append_test.cpp batch_test.cpp bus_error_test.cpp byte_class_test.cpp carry_test.cpp
            close_test.cpp copy_test.cpp counters_test.cpp damage_test.cpp failed_pool_test.cpp
            fallback_test.cpp file_test.cpp fork_test.cpp frontier_test.cpp group_commit_test.cpp
            holder_test.cpp instructions_test.cpp low_space_test.cpp msync.cpp page_cache_test.cpp
            parallel_test.cpp reader_test.cpp recovery_test.cpp refusal_test.cpp reserve_test.cpp
            salvage_owner_test.cpp salvage_test.cpp space_test.cpp tables_test.cpp threads_test.cpp
            archive_test.cpp growth_test.cpp large_record_test.cpp live_reader_test.cpp
            mirror_test.cpp truncation_test.cpp header_pages_test.cpp layout_test.cpp
            resolve_stream_test.cpp file_writes_test.cpp request_force_test.cpp
            stalled_writer_test.cpp record_waits_test.cpp disk_path_test.cpp commit_delay_test.cpp
            metrics_test.cpp page_probe_test.cpp restricted_process_test.cpp lost_records_test.cpp
            ../medium/instruction.cpp ../medium/single_step.cpp
    LIBRARIES log UNOPTIMISED)
# This program replaces operator new, as the sanitizers do.
if(NOT CINNABAR_SANITIZE)
    cinnabar_test(log_allocation SOURCES allocation_test.cpp failing_new.cpp
                  LIBRARIES log UNOPTIMISED)
endif()
# This program replaces the calls that sync, so it is separate. It mounts file systems.
if(NOT CMAKE_CROSSCOMPILING)
    cinnabar_test(log_disk_errors SOURCES disk_errors_test.cpp LIBRARIES log UNOPTIMISED)
endif()
foreach(file_system xfs overlay tmpfs)
    add_test(NAME file_systems.${file_system} COMMAND
             ${CMAKE_CURRENT_SOURCE_DIR}/file_systems_test $<TARGET_FILE:test_log> ${file_system})
    set_tests_properties(file_systems.${file_system} PROPERTIES LABELS full TIMEOUT 300
                         SKIP_RETURN_CODE 77)
endforeach()
