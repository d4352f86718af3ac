cinnabar_room(os
    SOURCES abort_notice.cpp bus_error.cpp child_process.cpp dax.cpp durable_file.cpp error.cpp
            extents.cpp file.cpp file_lock.cpp file_system.cpp folder.cpp fork_cleanup.cpp
            mapping.cpp reload.cpp stale_blocks.cpp sync_owner.cpp thread.cpp trial.cpp
            worker_process.cpp writable_pages.cpp
    USES base
    LIBRARIES Threads::Threads)
