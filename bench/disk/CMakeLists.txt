# RocksDB is the peer on a disk. Only this program links it, and the program is not installed.
find_package(benchmark REQUIRED)
pkg_check_modules(ROCKSDB QUIET rocksdb)
if(NOT ROCKSDB_FOUND)
    message(STATUS "RocksDB was not found: cinnabar_rocksdb_bench is not built")
    return()
endif()

add_executable(cinnabar_rocksdb_bench rocksdb_bench.cpp)
target_link_libraries(cinnabar_rocksdb_bench PRIVATE cinnabar_flags cinnabar_bench_force
                      cinnabar::log benchmark::benchmark ${ROCKSDB_LINK_LIBRARIES})
target_include_directories(cinnabar_rocksdb_bench SYSTEM PRIVATE ${ROCKSDB_INCLUDE_DIRS})
