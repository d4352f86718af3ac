cinnabar_room(locks SOURCES handler_turns.cpp turn_group.cpp USES wait)
