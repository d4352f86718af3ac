# Ready-made participants. Of the node, they use only the public headers.
cinnabar_room(services
    SOURCES retry.cpp
            locks/locks.cpp locks/lock_manager.cpp
            state/logged_state.cpp state/pending_writes.cpp state/space_queue.cpp
            state/state_format.cpp
            state/written_ranges.cpp
            files/files.cpp files/file_view.cpp files/original_files.cpp files/staging.cpp
            files/inode.cpp files/fingerprint.cpp files/unsynced_files.cpp
            memory/memory.cpp memory/memory_core.cpp memory/regions.cpp memory/store_checker.cpp
            memory/heap.cpp memory/heap_blocks.cpp memory/free_tree.cpp
    USES node LIBRARIES Threads::Threads PkgConfig::PMEM)

cinnabar_tune_for_commits(cinnabar_services)
