# The transaction manager.
cinnabar_room(node
    SOURCES driver.cpp errors.cpp manager.cpp node.cpp opening.cpp outcome_cache.cpp
            sharded_machine.cpp stepper.cpp tid_allocator.cpp timer_queue.cpp
            short/leaf_path.cpp short/owner_path.cpp short/promotion.cpp short/short_steps.cpp
            log/checkpoints.cpp log/force_queue.cpp log/last_checkpoint.cpp log/node_log.cpp
            log/node_pool.cpp log/outcome_space.cpp log/records.cpp log/recovery.cpp
            log/relocation.cpp log/space_reclaimer.cpp log/state_stream.cpp
            participants/breadcrumbs.cpp participants/participant_log.cpp
            participants/participants.cpp participants/loop_relief.cpp
            participants/pool_ownership.cpp
            participants/store_hooks.cpp participants/trail.cpp participants/waits_of_node.cpp
            remote/ack_queue.cpp remote/admission.cpp remote/backlog.cpp remote/call_graph.cpp
            remote/known_pools.cpp remote/peer_table.cpp remote/pool_records.cpp
            remote/remote.cpp remote/restore_check.cpp remote/run_history.cpp
            operator/metric_families.cpp operator/operators.cpp operator/reporter.cpp
            operator/status.cpp operator/status_view.cpp
    USES commit log
    LIBRARIES Threads::Threads)

cinnabar_tune_for_commits(cinnabar_node)
