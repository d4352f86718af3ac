cinnabar_room(log
    SOURCES check_pool.cpp copy.cpp copy_index.cpp copy_pool.cpp holder.cpp log.cpp log_core.cpp
            parallel.cpp reader_core.cpp reserved_space.cpp scan.cpp survey.cpp
    USES pool
    LIBRARIES Threads::Threads)
