add_executable(cinnabar_raft_bench store.cpp)
target_link_libraries(cinnabar_raft_bench PRIVATE cinnabar_flags cinnabar::raft
                      cinnabar_bench_harness)
include(${CMAKE_CURRENT_LIST_DIR}/hashicorp.cmake OPTIONAL)
include(${CMAKE_CURRENT_LIST_DIR}/libraft.cmake OPTIONAL)
