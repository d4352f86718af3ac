cinnabar_test(wait SOURCES completion_test.cpp job_queue_test.cpp leadership_test.cpp
                           rounds_test.cpp
              LIBRARIES wait UNOPTIMISED)
