cinnabar_test(locks SOURCES deadlock_simulation_test.cpp edge_chaser_test.cpp handler_turns_test.cpp
                            wait_die_test.cpp
              LIBRARIES locks)
