# The program behind `cinnabar simulate`; it stands beside `cinnabar`, which hands over to it.
add_executable(cinnabar_simulate_program main.cpp source_commit.cpp verb_commit.cpp verb_scale.cpp)
set_target_properties(cinnabar_simulate_program PROPERTIES
    OUTPUT_NAME cinnabar-simulate
    RUNTIME_OUTPUT_DIRECTORY $<TARGET_FILE_DIR:cinnabar_program>)
target_link_libraries(cinnabar_simulate_program
                      PRIVATE cinnabar_commit_mutants cinnabar_cluster cinnabar_tool cinnabar_flags)
target_include_directories(cinnabar_simulate_program PRIVATE ${cinnabar_SOURCE_DIR}/engine)
if(CINNABAR_INSTALL)
    install(TARGETS cinnabar_simulate_program RUNTIME COMPONENT tools)
endif()

# A failure is named by its seed, which means something with this source alone.
execute_process(COMMAND git describe --always --abbrev=12 --exclude=*
                WORKING_DIRECTORY ${cinnabar_SOURCE_DIR}
                OUTPUT_VARIABLE commit OUTPUT_STRIP_TRAILING_WHITESPACE ERROR_QUIET)
set_source_files_properties(source_commit.cpp PROPERTIES
                            COMPILE_DEFINITIONS CINNABAR_SOURCE_COMMIT="${commit}")
if(EXISTS ${cinnabar_SOURCE_DIR}/.git/logs/HEAD)
    set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS
                 ${cinnabar_SOURCE_DIR}/.git/logs/HEAD)
endif()
