cinnabar_room(pool
    SOURCES blocks.cpp bus_error.cpp create.cpp file_watch.cpp find_catalogue.cpp fork_cleanup.cpp
            pmemobj_bytes.cpp pmemobj_header.cpp pool.cpp pool_lock.cpp pool_mapping.cpp
            prefault.cpp probe.cpp raw_pool.cpp superblock.cpp system.cpp tables.cpp unreadable.cpp
            durable_file.cpp file_mapping.cpp growth.cpp pool_view.cpp
            compare_copies.cpp mirror.cpp mirror_files.cpp mirror_setup.cpp pairing.cpp
    USES format medium
    LIBRARIES PkgConfig::PMEMOBJ)

if(CINNABAR_WITH_LIBPMEMOBJCPP)
    target_sources(cinnabar_pool PRIVATE object_pool.cpp)
    target_include_directories(cinnabar_pool SYSTEM PRIVATE "${LIBPMEMOBJCPP_HEADERS}")
else()
    target_sources(cinnabar_pool PRIVATE object_pool_c_api.cpp)
endif()
# The tests link the C API's object ahead of this library, in place of the library's own.
set_source_files_properties(object_pool.cpp object_pool_c_api.cpp
                            PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
