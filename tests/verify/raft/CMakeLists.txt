# The Raft log store under the crash testers. Its sources are compiled again with their mutants, so
# test_raft_crash must not link the room.
if(CINNABAR_PROCESSOR STREQUAL "aarch64")    # The crash tests of the log do not run there either.
    return()
endif()
get_target_property(store cinnabar_raft SOURCES)
list(TRANSFORM store PREPEND ${cinnabar_SOURCE_DIR}/engine/raft/)
add_library(raft_mutants OBJECT ${store})
target_compile_definitions(raft_mutants PUBLIC CINNABAR_RAFT_MUTANTS)
target_include_directories(raft_mutants PRIVATE ${cinnabar_SOURCE_DIR}/engine)
target_link_libraries(raft_mutants PRIVATE cinnabar::log cinnabar_flags)
target_compile_options(raft_mutants PRIVATE -O1)
set_target_properties(raft_mutants PROPERTIES EXPORT_COMPILE_COMMANDS OFF)

cinnabar_test(raft_crash SOURCES model.cpp search.cpp simulated_pool.cpp simulated_test.cpp
              LIBRARIES raft_mutants trials LABELS crash TIMEOUT 1200)
target_compile_options(test_raft_crash PRIVATE -O1)    # It compiles faster.

if(TARGET cinnabar_crash_directory AND NOT CINNABAR_SANITIZE)
    cinnabar_test(raft_disk SOURCES disk_test.cpp model.cpp LIBRARIES crash_directory raft
                  LABELS crash TIMEOUT 1200 UNOPTIMISED)
endif()
