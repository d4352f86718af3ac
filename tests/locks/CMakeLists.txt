cinnabar_test(locks SOURCES deadlock_simulation_test.cpp edge_chaser_test.cpp handler_turns_test.cpp
                            lock_queue_test.cpp wait_die_test.cpp
              LIBRARIES locks)

find_program(CINNABAR_VALGRIND valgrind)
if(CINNABAR_VALGRIND AND NOT CINNABAR_SANITIZE AND NOT CMAKE_CROSSCOMPILING)
    add_executable(detector_work detector_work.cpp)
    target_include_directories(detector_work PRIVATE ${cinnabar_SOURCE_DIR}/engine)
    target_link_libraries(detector_work PRIVATE cinnabar::locks cinnabar_flags)
    add_test(NAME locks.detector_work COMMAND ${Python3_EXECUTABLE} -B
             ${CMAKE_CURRENT_SOURCE_DIR}/detector_work_test.py $<TARGET_FILE:detector_work>)
endif()
