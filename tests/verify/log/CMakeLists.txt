# The engine on the crash medium: its tests, and those of the hook build.
cinnabar_test(crash SOURCES append_test.cpp campaign_test.cpp explained_test.cpp
                            failed_sync_test.cpp failed_sync_threads_test.cpp mutant_test.cpp
                            recovery_crash_test.cpp repeated_crash_test.cpp
                            reserve_threads_test.cpp rules_test.cpp trap_space_test.cpp
                            trap_test.cpp trap_threads_test.cpp wake_up_test.cpp
              LIBRARIES format_mutants LABELS crash TIMEOUT 300
              FULL Explained.ARecoveryThatDoesNotEnd)
# The engine on real files, under the directory crash tester.
if(TARGET cinnabar_crash_directory AND NOT CINNABAR_SANITIZE)
    cinnabar_test(disk SOURCES disk_test.cpp LIBRARIES crash_directory cinnabar::cinnabar
                  LABELS crash TIMEOUT 600 UNOPTIMISED)
endif()
# In the hook build. hooks_twin is plain code in the same program.
cinnabar_hooked_test(hooks SOURCES hooked_engine_test.cpp hooks_test.cpp lazy_log_test.cpp
                     LIBRARIES hooks_twin LABELS crash
                     FULL LazyLog.RecyclingIsExhausted LazyLog.LazyRecordsAreExhausted)
if(TARGET test_hooks)
    # As a distribution may have it: copies that are checked would be other functions.
    set_source_files_properties(hooks_test.cpp PROPERTIES COMPILE_DEFINITIONS _FORTIFY_SOURCE=2)
    add_library(hooks_twin STATIC EXCLUDE_FROM_ALL hooks_twin.cpp)
    target_include_directories(hooks_twin PRIVATE ${cinnabar_SOURCE_DIR}/tests)
    target_link_libraries(hooks_twin PRIVATE cinnabar_flags)
endif()
target_compile_options(test_crash PRIVATE -O1)    # It compiles faster, and searches fast enough.
