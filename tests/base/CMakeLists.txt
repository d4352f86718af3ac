cinnabar_test(base SOURCES backoff_test.cpp crc32c_test.cpp
                           result_test.cpp small_vector_test.cpp spinning_mutex_test.cpp
                           thread_slot_test.cpp tid_map_test.cpp escape_test.cpp coding_test.cpp
                           program_signals_test.cpp
              LIBRARIES base)
