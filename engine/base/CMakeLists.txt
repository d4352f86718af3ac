cinnabar_room(base SOURCES result.cpp blocking.cpp check.cpp completion.cpp crash_place.cpp
             crc32c.cpp crc32c_path.cpp escape.cpp fork_guard.cpp handler_turns.cpp json.cpp
             memory_shortage.cpp spinning_mutex.cpp thread_slot.cpp tid.cpp turn_group.cpp
             program_signals.cpp task_queue.cpp waits.cpp)
