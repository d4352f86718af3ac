# RocksDB's write-ahead log in a pool. The stored forms need no RocksDB, so the command line can
# export a database whatever version is installed.
add_library(cinnabar_wal_pool STATIC
            database.cpp lock_folder.cpp manifest.cpp markers.cpp plain_files.cpp wal_pool.cpp)
set_target_properties(cinnabar_wal_pool PROPERTIES POSITION_INDEPENDENT_CODE ON)
target_include_directories(cinnabar_wal_pool INTERFACE .. PUBLIC ${cinnabar_SOURCE_DIR}/engine)
target_link_libraries(cinnabar_wal_pool PUBLIC cinnabar::log PRIVATE cinnabar_flags)

if(NOT CINNABAR_BUILD_BINDINGS OR NOT CINNABAR_WITH_ROCKSDB OR NOT LIBROCKSDB_FOUND)
    return()
endif()

add_library(cinnabar_rocksdb SHARED plugin.cpp pool_file_system.cpp)
add_library(cinnabar::rocksdb ALIAS cinnabar_rocksdb)
set_target_properties(cinnabar_rocksdb PROPERTIES EXPORT_NAME rocksdb
                      VERSION ${PROJECT_VERSION} SOVERSION 0)
target_include_directories(cinnabar_rocksdb
    PUBLIC $<BUILD_INTERFACE:${CMAKE_CURRENT_SOURCE_DIR}/include>)
target_include_directories(cinnabar_rocksdb SYSTEM PUBLIC ${LIBROCKSDB_INCLUDE_DIRS})
target_link_libraries(cinnabar_rocksdb PUBLIC ${LIBROCKSDB_LINK_LIBRARIES}
                      PRIVATE cinnabar_wal_pool cinnabar_flags)
target_link_options(cinnabar_rocksdb PRIVATE LINKER:-z,initfirst)  # See register_scheme.
cinnabar_shows(cinnabar_rocksdb rocksdb.map)

if(CINNABAR_INSTALL)
    install(FILES include/cinnabar/rocksdb.hpp DESTINATION ${CMAKE_INSTALL_INCLUDEDIR}/cinnabar)
    install(TARGETS cinnabar_rocksdb EXPORT cinnabar-rocksdb LIBRARY COMPONENT rocksdb
            NAMELINK_COMPONENT dev INCLUDES DESTINATION ${CMAKE_INSTALL_INCLUDEDIR})
    install(EXPORT cinnabar-rocksdb NAMESPACE cinnabar::
            DESTINATION ${CMAKE_INSTALL_LIBDIR}/cmake/cinnabar)
    cinnabar_pc(cinnabar-rocksdb DESCRIPTION "RocksDB's write-ahead log in a cinnabar pool"
                REQUIRES rocksdb = ${LIBROCKSDB_VERSION} LIBS -lcinnabar_rocksdb)
endif()
