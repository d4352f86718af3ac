cinnabar_room(node
    SOURCES manager.cpp driver.cpp stepper.cpp participants.cpp participant_log.cpp node_log.cpp
            ack_queue.cpp timer_queue.cpp outcome_cache.cpp
            outcome_space.cpp admission.cpp breadcrumbs.cpp
            errors.cpp node.cpp node_pool.cpp opening.cpp operators.cpp peer_table.cpp remote.cpp
            records.cpp recovery.cpp relocation.cpp status.cpp trail.cpp
            checkpoints.cpp force_queue.cpp last_checkpoint.cpp state_stream.cpp
            sharded_machine.cpp tid_allocator.cpp space_reclaimer.cpp
            owner_path.cpp leaf_path.cpp promotion.cpp short_steps.cpp
            reporter.cpp restore_check.cpp metric_families.cpp
    USES commit log
    LIBRARIES Threads::Threads)

cinnabar_tune_for_commits(cinnabar_node)
