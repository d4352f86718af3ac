# Continuous backup. The library is built only where zstd and xxHash are installed.
if(NOT CINNABAR_BACKUP_FOUND)
    return()
endif()
cinnabar_room(backup
    SOURCES archive_age.cpp claim.cpp continuation.cpp folder.cpp lag.cpp live_pool.cpp
            manifest.cpp newer_segments.cpp node_regions.cpp outside_data.cpp piece_writer.cpp
            point.cpp prune.cpp restore.cpp sound_files.cpp timeline.cpp update.cpp verify.cpp
    USES services
    LIBRARIES PkgConfig::CINNABAR_BACKUP)
target_include_directories(cinnabar_backup
    PUBLIC $<BUILD_INTERFACE:${CMAKE_CURRENT_SOURCE_DIR}/include>)
