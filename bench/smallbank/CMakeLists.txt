# SmallBank over two shards. Its program is in tests/bindings/postgres, which can start servers.
add_library(cinnabar_bench_smallbank INTERFACE)
target_sources(cinnabar_bench_smallbank INTERFACE node_bank.cpp postgres_bank.cpp run.cpp)
target_link_libraries(cinnabar_bench_smallbank INTERFACE cinnabar_bench_postgres cinnabar::rpc)
