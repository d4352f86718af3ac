cinnabar_room(base SOURCES result.cpp check.cpp crash_place.cpp crc32c.cpp crc32c_path.cpp
             escape.cpp fork_guard.cpp interruption.cpp json.cpp memory_shortage.cpp
             new_handler_chain.cpp spinning_mutex.cpp thread_slot.cpp tid.cpp program_signals.cpp)
