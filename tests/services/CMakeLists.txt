# The ready-made participants.
cinnabar_test(services SOURCES locks_test.cpp logged_state_test.cpp files_test.cpp memory_test.cpp
              LIBRARIES services UNOPTIMISED FULL "*Mutant.*")
target_link_options(test_services PRIVATE LINKER:--wrap=fsync,--wrap=renameat)
if(TARGET cinnabar_crash_directory AND NOT CINNABAR_SANITIZE)
    target_sources(test_services PRIVATE power_failure_test.cpp files_crash_test.cpp
                   memory_crash_test.cpp)
    target_link_options(test_services PRIVATE LINKER:--wrap=msync,--wrap=pmem_msync)
    target_link_libraries(test_services PRIVATE cinnabar::crash_directory)
endif()
