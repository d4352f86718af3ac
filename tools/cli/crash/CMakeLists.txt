# The program behind `cinnabar crash`; it stands beside `cinnabar`, which hands over to it.
file(RELATIVE_PATH from_programs_to_libraries
     ${CMAKE_INSTALL_FULL_BINDIR} ${CMAKE_INSTALL_FULL_LIBDIR})
add_executable(cinnabar_crash_program main.cpp accepted_file.cpp campaign_report.cpp explain_log.cpp
               launcher.cpp request.cpp old_report.cpp recovery_command.cpp run_directory.cpp run_mapped.cpp run_workload.cpp
               mapped_recording.cpp side_file_history.cpp side_files.cpp verb_log.cpp verb_run.cpp
               place_names.cpp recording_end.cpp workload_watcher.cpp ../preload/recording_file.cpp)
set_target_properties(cinnabar_crash_program PROPERTIES
    OUTPUT_NAME cinnabar-crash
    RUNTIME_OUTPUT_DIRECTORY $<TARGET_FILE_DIR:cinnabar_program>)
target_link_libraries(cinnabar_crash_program
                      PRIVATE cinnabar_format_mutants cinnabar_crash cinnabar_tool cinnabar_flags
                              $<TARGET_NAME_IF_EXISTS:cinnabar_crash_directory>)
target_include_directories(cinnabar_crash_program PRIVATE ${cinnabar_SOURCE_DIR}/engine
                           ${cinnabar_SOURCE_DIR}/tools/cli)
# Where `run` finds what it preloads: from the program's folder, installed and built.
target_compile_definitions(cinnabar_crash_program PRIVATE
    PRELOAD_INSTALLED="${from_programs_to_libraries}/cinnabar/libcinnabar_crash_preload.so"
    PRELOAD_BUILT="../preload/libcinnabar_crash_preload.so")
if(CINNABAR_ZYDIS)
    target_compile_definitions(cinnabar_crash_program PRIVATE CINNABAR_WITH_INSTRUCTIONS)
endif()
add_dependencies(cinnabar_crash_program cinnabar_crash_preload)
if(CINNABAR_INSTALL)
    install(TARGETS cinnabar_crash_program RUNTIME COMPONENT tools)
endif()
