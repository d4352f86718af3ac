# Ready-made participants. They use only the public headers.
cinnabar_room(services
    SOURCES locks.cpp logged_state.cpp state_format.cpp retry.cpp file_lock.cpp
            files.cpp file_view.cpp original_files.cpp staging.cpp folder.cpp inode.cpp
            memory.cpp memory_core.cpp regions.cpp store_checker.cpp heap.cpp
    USES node LIBRARIES Threads::Threads PkgConfig::PMEM)
