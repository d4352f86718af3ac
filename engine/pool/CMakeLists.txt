# libpmemobj++ is header-only and used in this folder alone.
set(headers "${CINNABAR_LIBPMEMOBJCPP_DIR}")
if(headers)
    if(NOT EXISTS "${headers}/libpmemobj++/pool.hpp")
        message(FATAL_ERROR "CINNABAR_LIBPMEMOBJCPP_DIR=${headers} does not hold "
                            "libpmemobj++/pool.hpp")
    endif()
else()
    pkg_check_modules(LIBPMEMOBJCPP QUIET libpmemobj++>=1.12)
    if(NOT LIBPMEMOBJCPP_FOUND)
        message(FATAL_ERROR "The headers of libpmemobj++ (1.12 or newer) are missing. Run "
                            "tools/setup, or set CINNABAR_LIBPMEMOBJCPP_DIR to the folder that "
                            "holds libpmemobj++/pool.hpp.")
    endif()
    pkg_get_variable(headers libpmemobj++ includedir)
endif()

cinnabar_room(pool
    SOURCES blocks.cpp bus_error.cpp create.cpp file_watch.cpp find_catalogue.cpp fork_cleanup.cpp
            pmemobj_bytes.cpp pmemobj_header.cpp pool.cpp pool_lock.cpp pool_mapping.cpp
            prefault.cpp probe.cpp raw_pool.cpp superblock.cpp system.cpp tables.cpp unreadable.cpp
            durable_file.cpp file_mapping.cpp growth.cpp pool_view.cpp
            compare_copies.cpp mirror.cpp mirror_files.cpp mirror_setup.cpp pairing.cpp
    USES format medium
    LIBRARIES PkgConfig::PMEMOBJ)
target_include_directories(cinnabar_pool SYSTEM PRIVATE "${headers}")
