# PostgreSQL's own two-phase commit beside the same through cinnabar::postgres.
add_library(cinnabar_bench_postgres STATIC client.cpp run.cpp)
target_link_libraries(cinnabar_bench_postgres
    PUBLIC cinnabar_bench_harness
    PRIVATE cinnabar::postgres PkgConfig::LIBPQ cinnabar_flags)
