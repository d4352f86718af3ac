# The pool file. Only pmemobj/ knows libpmemobj.
cinnabar_room(pool
    SOURCES create.cpp pool.cpp
            catalogue/find_catalogue.cpp catalogue/superblock.cpp catalogue/tables.cpp
            file/blocks.cpp file/device.cpp file/file_watch.cpp file/growth.cpp file/place.cpp
            file/pool_lock.cpp file/pool_view.cpp file/raw_pool.cpp
            mirror/compare_copies.cpp mirror/mirror.cpp mirror/mirror_files.cpp
            mirror/mirror_setup.cpp mirror/pairing.cpp
            pmemobj/blank_pool.cpp pmemobj/checksum.cpp pmemobj/device_checks.cpp
            pmemobj/empty_pool.cpp pmemobj/layout.cpp pmemobj/loaded_library.cpp
            pmemobj/metadata.cpp pmemobj/pool_mapping.cpp pmemobj/probe.cpp
            pmemobj/working_copy.cpp
    USES format medium os
    LIBRARIES PkgConfig::PMEMOBJ)

if(CINNABAR_WITH_LIBPMEMOBJCPP)
    target_sources(cinnabar_pool PRIVATE pmemobj/object_pool.cpp)
    target_include_directories(cinnabar_pool SYSTEM PRIVATE "${LIBPMEMOBJCPP_HEADERS}")
else()
    target_sources(cinnabar_pool PRIVATE pmemobj/object_pool_c_api.cpp)
endif()
# The tests link the C API's object ahead of this library, in place of the library's own.
set_source_files_properties(pmemobj/object_pool.cpp pmemobj/object_pool_c_api.cpp
                            PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
