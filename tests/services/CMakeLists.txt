# The ready-made participants.
cinnabar_test(services SOURCES locks_test.cpp logged_state_test.cpp files_test.cpp memory_test.cpp
              heap_test.cpp region_growth_test.cpp golden_test.cpp serialisable_test.cpp
              large_state_test.cpp async_locks_test.cpp async_retry_test.cpp
              LIBRARIES services UNOPTIMISED TIMEOUT 1200 FULL "*Mutant.*")
target_link_options(test_services PRIVATE LINKER:--wrap=fsync,--wrap=renameat
                    LINKER:--wrap=fdatasync,--wrap=posix_fallocate)
if(TARGET cinnabar_crash_directory AND NOT CINNABAR_SANITIZE)
    target_sources(test_services PRIVATE power_failure_test.cpp files_crash_test.cpp
                   memory_crash_test.cpp heap_crash_test.cpp)
    set(append_committed
        _ZN8cinnabar7Service16append_committedESt4spanIKSt4byteLm18446744073709551615EEt)
    set(force _ZN8cinnabar7Service5forceENS_3LsnE)
    target_compile_definitions(test_services PRIVATE APPEND_COMMITTED="${append_committed}"
                               FORCE="${force}")
    target_link_options(test_services PRIVATE LINKER:--wrap=msync
                        LINKER:--wrap=${append_committed},--wrap=${force})
    target_link_libraries(test_services PRIVATE cinnabar::crash_directory)
    cinnabar_test(services_in_place SOURCES cache_line_crash_test.cpp
                  LIBRARIES services crash_interposer UNOPTIMISED)
    target_link_options(test_services_in_place PRIVATE LINKER:--wrap=pmem_flush,--wrap=pmem_drain)
endif()

cinnabar_test(services_failing_disk SOURCES failing_disk_test.cpp LIBRARIES services UNOPTIMISED)
target_link_options(test_services_failing_disk PRIVATE LINKER:--wrap=msync)
add_subdirectory(key_value)
