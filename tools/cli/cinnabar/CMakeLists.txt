# The command-line program. Everything but main is a library, so that tests can reach it.

add_library(cinnabar_tool STATIC
    archive_state.cpp beside.cpp exit_code.cpp gaps.cpp help.cpp jobs.cpp names.cpp output.cpp
    pool_options.cpp program.cpp raft_output.cpp record_input.cpp record_output.cpp results.cpp
    suggestion.cpp times.cpp usage.cpp user_text.cpp values.cpp verb_accept_shutdown.cpp
    verb_append.cpp verb_archive.cpp verb_atomic.cpp verb_backup.cpp verb_bench.cpp verb_check.cpp
    verb_copy.cpp verb_create.cpp verb_dump.cpp verb_export.cpp verb_grow.cpp verb_import.cpp
    verb_info.cpp verb_mirror.cpp verb_release.cpp verb_service.cpp verb_stream.cpp
    verb_truncate.cpp)
# It parses and prints, and the libraries do the work. So it compiles in two thirds of the time.
if(NOT CINNABAR_SANITIZE)
    target_compile_options(cinnabar_tool PRIVATE $<$<CONFIG:Release,RelWithDebInfo>:-O1>)
endif()
if(CINNABAR_PROGRAM_ALONE)    # Outside the job pool of tools/try, this long unit starts early.
    set_property(TARGET cinnabar_tool PROPERTY JOB_POOL_COMPILE)
endif()
target_include_directories(cinnabar_tool PUBLIC ${CMAKE_CURRENT_SOURCE_DIR}
                                         PRIVATE ${cinnabar_SOURCE_DIR}/engine)
target_compile_definitions(cinnabar_tool PUBLIC CINNABAR_TOOL_VERSION="${PROJECT_VERSION}")
target_link_libraries(cinnabar_tool
    PUBLIC cinnabar::cinnabar cinnabar::backup CLI11::CLI11 nlohmann_json::nlohmann_json
           cinnabar_bench_force
    PRIVATE cinnabar_atomic cinnabar_byte_log cinnabar_wal_pool cinnabar_flags PkgConfig::TBB
            cinnabar_bench_memory cinnabar_bench_compare)

add_executable(cinnabar_program main.cpp)
set_target_properties(cinnabar_program PROPERTIES OUTPUT_NAME cinnabar)
target_link_libraries(cinnabar_program PRIVATE cinnabar_tool cinnabar_flags)
if(CINNABAR_INSTALL)
    install(TARGETS cinnabar_program RUNTIME COMPONENT tools)
endif()
