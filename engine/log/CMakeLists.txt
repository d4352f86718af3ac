cinnabar_room(log
    SOURCES check_pool.cpp copy.cpp copy_index.cpp copy_pool.cpp frame_source.cpp holder.cpp
            log.cpp log_core.cpp
            parallel.cpp reader_core.cpp record_writer.cpp reserved_space.cpp scan.cpp
            stream_core_base.cpp survey.cpp
            grower.cpp read_only_engine.cpp read_only_stream.cpp
            archive.cpp archiver.cpp log_core_release.cpp restore.cpp same_history.cpp
            runs.cpp source_segment.cpp
            log_core_mirrored.cpp mirror.cpp page_preparer.cpp
    USES pool
    LIBRARIES Threads::Threads)
