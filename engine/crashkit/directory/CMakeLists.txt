# Crash tests of a directory, from traced system calls. Built only where libseccomp is installed.
if(NOT SECCOMP_FOUND)
    return()
endif()
cinnabar_room(crash_directory
    SOURCES driver.cpp function_subject.cpp run.cpp
            model/attributes.cpp model/call_text.cpp model/crash_point.cpp model/directory_state.cpp
            model/limits.cpp model/recording.cpp model/sector_store.cpp model/similar_names.cpp
            model/timeline.cpp
            record/failed_pages.cpp record/faults.cpp record/limit_watch.cpp record/links.cpp
            record/live_files.cpp record/parts_in_progress.cpp record/recorder.cpp
            record/snapshot.cpp record/workload.cpp
            recover/directory_image.cpp recover/recoveries.cpp recover/recovery_worker.cpp
            search/accepted.cpp search/causes.cpp search/endings.cpp search/examination.cpp
            search/execution.cpp search/explanation.cpp search/failing_calls.cpp
            search/file_rows.cpp search/fixes.cpp search/power_failures.cpp
            search/recovery_crashes.cpp search/reruns.cpp search/restart_images.cpp
            search/rounds.cpp
    USES crash_trace)
# Its users have always got the tests of mapped files with it.
target_link_libraries(cinnabar_crash_directory INTERFACE cinnabar_crash)
target_compile_definitions(cinnabar_crash_directory INTERFACE CINNABAR_WITH_CRASH_DIRECTORY)
