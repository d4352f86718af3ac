cinnabar_room(locks SOURCES handler_turns.cpp turn_group.cpp USES wait)

cinnabar_tune_for_commits(cinnabar_locks)
