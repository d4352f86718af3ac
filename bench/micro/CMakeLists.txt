add_executable(cinnabar_micro crc32c_bench.cpp store_frame_bench.cpp)
target_link_libraries(cinnabar_micro PRIVATE cinnabar_flags cinnabar::medium
                      benchmark::benchmark_main)
# Its subjects are the engine's inner rooms, which no installed header shows.
target_include_directories(cinnabar_micro PRIVATE ${PROJECT_SOURCE_DIR}/engine)
