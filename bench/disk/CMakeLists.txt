# RocksDB and Berkeley DB are the peers on a disk. The program is not installed.
find_library(BERKELEY_DB db-5.3)
if(NOT LIBROCKSDB_FOUND OR NOT BERKELEY_DB)
    return()
endif()

add_executable(cinnabar_rocksdb_bench rocksdb_bench.cpp cinnabar_contenders.cpp peers.cpp)
target_link_libraries(cinnabar_rocksdb_bench PRIVATE cinnabar_flags cinnabar_bench_harness
                      cinnabar::services benchmark::benchmark ${LIBROCKSDB_LINK_LIBRARIES}
                      ${BERKELEY_DB})
target_include_directories(cinnabar_rocksdb_bench SYSTEM PRIVATE ${LIBROCKSDB_INCLUDE_DIRS})
