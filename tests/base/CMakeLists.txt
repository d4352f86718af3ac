cinnabar_test(base SOURCES crc32c_test.cpp result_test.cpp small_vector_test.cpp
                           thread_slot_test.cpp
              LIBRARIES base)
