cinnabar_room(log
    SOURCES log.cpp log_core.cpp log_core_mirrored.cpp mirror.cpp parallel.cpp
            backup/archive.cpp backup/archiver.cpp backup/copy.cpp backup/copy_pool.cpp
            backup/pool_source.cpp backup/restore.cpp backup/runs.cpp backup/same_history.cpp
            backup/survey.cpp
            metrics/family.cpp metrics/log_families.cpp
            read/check_pool.cpp read/frame_source.cpp read/page_probe.cpp read/read_only_engine.cpp
            read/read_only_stream.cpp read/readable_stream.cpp read/reader_core.cpp
            read/record_waits.cpp
            read/resolve_stream.cpp read/segment_source.cpp read/segment_summary.cpp
            recovery/scan.cpp
            space/copy_index.cpp space/grower.cpp space/holder.cpp space/reserved_space.cpp
            write/forcer.cpp write/page_preparer.cpp write/record_writer.cpp
            write/writable_stream.cpp
    USES pool wait
    LIBRARIES Threads::Threads)
target_compile_definitions(cinnabar_log PRIVATE CINNABAR_VERSION="${PROJECT_VERSION}")
