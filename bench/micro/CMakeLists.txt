add_executable(cinnabar_micro crc32c_bench.cpp store_frame_bench.cpp)
target_link_libraries(cinnabar_micro PRIVATE cinnabar_flags cinnabar::medium cinnabar_bench_harness
                      benchmark::benchmark_main)
if(TBB_FOUND)
    target_sources(cinnabar_micro PRIVATE claims_bench.cpp)
    set_source_files_properties(claims_bench.cpp PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
    target_link_libraries(cinnabar_micro PRIVATE PkgConfig::TBB)
endif()
