# Crash tests of a directory, from traced system calls. Built only where libseccomp is installed.
if(NOT SECCOMP_FOUND)
    return()
endif()
cinnabar_room(crash_directory
    SOURCES call_text.cpp crash_point.cpp directory_image.cpp directory_state.cpp driver.cpp
            file_call.cpp file_rows.cpp function_subject.cpp links.cpp recorder.cpp recording.cpp
            recoveries.cpp run.cpp search.cpp sector_store.cpp snapshot.cpp timeline.cpp tracer.cpp
    USES crash LIBRARIES PkgConfig::SECCOMP)
target_compile_definitions(cinnabar_crash_directory INTERFACE CINNABAR_WITH_CRASH_DIRECTORY)
