# Ready-made participants. Of the node, they use the public headers, loop_relief.hpp,
# pool_ownership.hpp, store_hooks.hpp and waits_of_node.hpp. The store's mutants are in
# commit/mutant.hpp.
cinnabar_room(services
    SOURCES retry.cpp async_retry.cpp
            locks/locks.cpp locks/lock_manager.cpp
            state/logged_state.cpp state/pending_writes.cpp state/space_queue.cpp
            state/state_format.cpp
            state/written_ranges.cpp
            key_value/async_scan.cpp key_value/committed_rows.cpp key_value/cursors.cpp
            key_value/early_commits.cpp key_value/generations.cpp key_value/key_value_store.cpp
            key_value/range_scan.cpp key_value/snapshot_tree.cpp key_value/store_snapshot.cpp
            key_value/tree_node.cpp
            files/files.cpp files/file_view.cpp files/original_files.cpp files/staging.cpp
            files/inode.cpp files/fingerprint.cpp files/unsynced_files.cpp
            memory/memory.cpp memory/memory_core.cpp memory/regions.cpp memory/store_checker.cpp
            memory/heap.cpp memory/heap_blocks.cpp memory/free_tree.cpp
    USES node LIBRARIES Threads::Threads PkgConfig::PMEM)

cinnabar_tune_for_commits(cinnabar_services)

# The work of `cinnabar kv`. Programs that embed the engine neither build nor link it.
add_library(cinnabar_stored_rows STATIC EXCLUDE_FROM_ALL
    key_value/stored/store_import.cpp key_value/stored/stored_rows.cpp)
target_include_directories(cinnabar_stored_rows PUBLIC ${cinnabar_SOURCE_DIR}/engine)
target_link_libraries(cinnabar_stored_rows PUBLIC cinnabar::services PRIVATE cinnabar_flags)
