# KeyValueStore beside RocksDB, LMDB and SQLite, which may be missing. The program is not installed.
add_executable(cinnabar_store_bench main.cpp checkpoint.cpp cinnabar_store.cpp rates.cpp
               transfers.cpp workload.cpp)
target_link_libraries(cinnabar_store_bench PRIVATE cinnabar_flags cinnabar_bench_harness
                      cinnabar::services benchmark::benchmark)
target_compile_definitions(cinnabar_store_bench PRIVATE
    CINNABAR_BENCH_ROCKSDB=$<BOOL:${LIBROCKSDB_FOUND}> CINNABAR_BENCH_LMDB=$<BOOL:${LMDB_FOUND}>
    CINNABAR_BENCH_SQLITE=$<BOOL:${SQLITE_FOUND}>)
if(LIBROCKSDB_FOUND)
    target_sources(cinnabar_store_bench PRIVATE rocksdb_store.cpp)
    target_link_libraries(cinnabar_store_bench PRIVATE ${LIBROCKSDB_LINK_LIBRARIES})
    target_include_directories(cinnabar_store_bench SYSTEM PRIVATE ${LIBROCKSDB_INCLUDE_DIRS})
endif()
if(LMDB_FOUND)
    target_sources(cinnabar_store_bench PRIVATE lmdb_store.cpp)
    target_link_libraries(cinnabar_store_bench PRIVATE PkgConfig::LMDB)
endif()
if(SQLITE_FOUND)
    target_sources(cinnabar_store_bench PRIVATE sqlite_store.cpp)
    target_link_libraries(cinnabar_store_bench PRIVATE PkgConfig::SQLITE)
endif()
