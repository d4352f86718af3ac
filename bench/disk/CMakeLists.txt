# RocksDB is the peer on a disk. Only this program links it, and the program is not installed.
if(NOT LIBROCKSDB_FOUND)
    return()
endif()

add_executable(cinnabar_rocksdb_bench rocksdb_bench.cpp)
target_link_libraries(cinnabar_rocksdb_bench PRIVATE cinnabar_flags cinnabar_bench_force
                      cinnabar::log benchmark::benchmark ${LIBROCKSDB_LINK_LIBRARIES})
target_include_directories(cinnabar_rocksdb_bench SYSTEM PRIVATE ${LIBROCKSDB_INCLUDE_DIRS})
