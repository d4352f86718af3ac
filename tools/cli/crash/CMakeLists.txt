# The program behind `cinnabar crash`; it stands beside `cinnabar`, which hands over to it.
file(RELATIVE_PATH from_programs_to_libraries
     ${CMAKE_INSTALL_FULL_BINDIR} ${CMAKE_INSTALL_FULL_LIBDIR})
file(RELATIVE_PATH from_program_to_preload ${PROJECT_BINARY_DIR}/tools/cli/cinnabar
     ${PROJECT_BINARY_DIR}/engine/crashkit/mapped/preload)
add_executable(cinnabar_crash_program main.cpp campaign_report.cpp explain_log.cpp old_report.cpp
               verb_log.cpp verb_run.cpp)
set_target_properties(cinnabar_crash_program PROPERTIES
    OUTPUT_NAME cinnabar-crash
    RUNTIME_OUTPUT_DIRECTORY $<TARGET_FILE_DIR:cinnabar_program>)
target_link_libraries(cinnabar_crash_program
                      PRIVATE cinnabar_format_mutants cinnabar_crash_command cinnabar_tool
                              cinnabar_flags)
target_include_directories(cinnabar_crash_program PRIVATE ${cinnabar_SOURCE_DIR}/engine)
# Where `run` finds what it preloads: from the program's folder, installed and built.
target_compile_definitions(cinnabar_crash_program PRIVATE
    PRELOAD_INSTALLED="${from_programs_to_libraries}/cinnabar/libcinnabar_crash_preload.so"
    PRELOAD_BUILT="${from_program_to_preload}/libcinnabar_crash_preload.so")
add_dependencies(cinnabar_crash_program cinnabar_crash_preload)
if(CINNABAR_INSTALL)
    install(TARGETS cinnabar_crash_program RUNTIME COMPONENT tools)
endif()
