# The ready-made participants.
cinnabar_test(services SOURCES locks_test.cpp logged_state_test.cpp LIBRARIES services UNOPTIMISED)
if(TARGET cinnabar_crash_directory AND NOT CINNABAR_SANITIZE)
    target_sources(test_services PRIVATE power_failure_test.cpp)
    target_link_libraries(test_services PRIVATE cinnabar::crash_directory)
endif()
