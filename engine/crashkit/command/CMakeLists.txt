# What `cinnabar crash run` does: it tests a workload and a recovery that are commands.
if(NOT CINNABAR_BUILD_TOOLS)
    return()
endif()
cinnabar_room(crash_command
    SOURCES accepted_file.cpp commands.cpp launcher.cpp request.cpp run_directory.cpp
            answers/activity.cpp answers/answer_commands.cpp answers/clean_runs.cpp
            answers/equivalence.cpp answers/fed_process.cpp answers/feeder.cpp answers/program.cpp
            answers/script.cpp
            mapped/mapped_recording.cpp mapped/place_names.cpp mapped/recording_end.cpp
            mapped/recovery_command.cpp mapped/run_mapped.cpp mapped/run_workload.cpp
            mapped/side_file_history.cpp mapped/side_files.cpp mapped/workload_watcher.cpp
    USES crash crash_directory)
if(CINNABAR_ZYDIS)
    target_compile_definitions(cinnabar_crash_command PRIVATE CINNABAR_WITH_INSTRUCTIONS)
endif()
