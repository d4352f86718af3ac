# A whole search of ShortPath computes for about three minutes, and two tests share a processor.
cinnabar_test(node SOURCES commit_test.cpp executor_test.cpp full_log_test.cpp peers_test.cpp
                           records_test.cpp restored_test.cpp trouble_test.cpp undo_test.cpp
                           walk_test.cpp without_log_test.cpp ../log/msync.cpp
                           breadcrumbs_test.cpp status_test.cpp
                           ack_queue_test.cpp admission_test.cpp node_log_test.cpp
                           node_stats_test.cpp outcome_cache_test.cpp participants_test.cpp
                           peer_table_test.cpp recovery_test.cpp stepper_test.cpp
                           timer_queue_test.cpp checkpoint_test.cpp shards_test.cpp
                           stress_test.cpp golden_records_test.cpp local_path_test.cpp
                           commit_async_test.cpp force_queue_test.cpp short_path_test.cpp
                           backlog_test.cpp overload_test.cpp
              LIBRARIES node rapidcheck TIMEOUT 900 UNOPTIMISED)
if(NOT CINNABAR_SANITIZE)
    cinnabar_test(node_allocation SOURCES allocation_test.cpp ../log/failing_new.cpp
                  LIBRARIES node UNOPTIMISED)
endif()
