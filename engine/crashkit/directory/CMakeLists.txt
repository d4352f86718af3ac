# Crash tests of a directory, from traced system calls. Built only where libseccomp is installed.
if(NOT SECCOMP_FOUND)
    return()
endif()
cinnabar_room(crash_directory
    SOURCES attributes.cpp call_sites.cpp call_text.cpp channels.cpp crash_point.cpp
            directory_image.cpp directory_state.cpp driver.cpp examination.cpp explanation.cpp
            failing_calls.cpp file_call.cpp file_rows.cpp fixes.cpp function_subject.cpp
            injection.cpp links.cpp live_files.cpp recorder.cpp recording.cpp recoveries.cpp
            recovery_crashes.cpp recovery_worker.cpp replies.cpp rounds.cpp run.cpp search.cpp
            sector_store.cpp similar_names.cpp snapshot.cpp submission.cpp timeline.cpp tracer.cpp
            workload.cpp
    USES crash LIBRARIES PkgConfig::SECCOMP)
target_compile_definitions(cinnabar_crash_directory INTERFACE CINNABAR_WITH_CRASH_DIRECTORY)
