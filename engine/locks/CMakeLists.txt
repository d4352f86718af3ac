cinnabar_room(locks
    SOURCES blocked_workers.cpp deadlock_detector.cpp edge_chaser.cpp handler_turns.cpp
            lock_queue.cpp lock_request.cpp occupied_thread.cpp turn_group.cpp wait_die.cpp
    USES wait)

cinnabar_tune_for_commits(cinnabar_locks)
