cinnabar_room(os
    SOURCES abort_notice.cpp bus_error.cpp child_process.cpp dax.cpp durable_file.cpp error.cpp
            extents.cpp file.cpp file_lock.cpp file_system.cpp folder.cpp foreign_file.cpp
            fork_cleanup.cpp interruption.cpp leftover_processes.cpp mapping.cpp ownership.cpp
            reload.cpp sandbox.cpp stale_blocks.cpp sync_owner.cpp thread.cpp worker_process.cpp
            writable_pages.cpp
    USES base
    LIBRARIES Threads::Threads)
