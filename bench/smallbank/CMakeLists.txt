# SmallBank over two shards. Its program is in tests/bindings/postgres, which can start servers.
add_library(cinnabar_bench_smallbank INTERFACE)
target_sources(cinnabar_bench_smallbank INTERFACE coroutine_bank.cpp floor_bank.cpp node_bank.cpp
               postgres_bank.cpp run.cpp shards.cpp)
target_include_directories(cinnabar_bench_smallbank SYSTEM INTERFACE ${CINNABAR_ASIO_DIR})
target_link_libraries(cinnabar_bench_smallbank INTERFACE cinnabar_bench_postgres cinnabar::rpc)
