add_executable(libraft_member member.cpp)
target_link_libraries(libraft_member PRIVATE cinnabar::libraft cinnabar_flags)

add_executable(cinnabar_libraft_bench main.cpp)
target_compile_definitions(cinnabar_libraft_bench PRIVATE
                           CINNABAR_LIBRAFT_VERSION="${LIBRAFT_raft_VERSION}")
target_link_libraries(cinnabar_libraft_bench PRIVATE cinnabar_bench_harness cinnabar_flags)
add_dependencies(cinnabar_libraft_bench libraft_member)
