# Crash tests of directories.
cinnabar_tests_start(cinnabar_program example_store_shell)

if(NOT TARGET cinnabar_crash_directory)
    return()
endif()
cinnabar_test(directory SOURCES asynchronous_test.cpp explanation_test.cpp library_test.cpp
                                model_test.cpp random_test.cpp restarted_calls_test.cpp
                                similar_names_test.cpp
              LIBRARIES crash_directory LABELS crash UNOPTIMISED)
if(TARGET cinnabar_crash_command)
    cinnabar_test(activity SOURCES activity_test.cpp LIBRARIES crash_command LABELS crash
                  UNOPTIMISED)
endif()

if(TARGET cinnabar_program AND NOT CINNABAR_SANITIZE)
    add_executable(stores stores.cpp)
    target_link_libraries(stores PRIVATE ${CINNABAR_LEVELDB} PkgConfig::LMDB cinnabar_flags)
    add_executable(static_writer static_writer.cpp)
    target_link_libraries(static_writer PRIVATE -static Threads::Threads cinnabar_flags)
    target_compile_options(static_writer PRIVATE -g)
    add_executable(without_call without_call.cpp)
    target_link_libraries(without_call PRIVATE PkgConfig::SECCOMP cinnabar_flags)
    add_library(lost_fsync MODULE lost_fsync.cpp)
    target_link_libraries(lost_fsync PRIVATE cinnabar_flags)
    set(programs "CINNABAR_PROGRAM=$<TARGET_FILE:cinnabar_program>" "STORES=$<TARGET_FILE:stores>"
                 "STATIC_WRITER=$<TARGET_FILE:static_writer>"
                 "WITHOUT_CALL=$<TARGET_FILE:without_call>"
                 "LOST_FSYNC=$<TARGET_FILE:lost_fsync>" PYTHONPATH=${cinnabar_SOURCE_DIR}/tests)
    if(TARGET example_store_shell)
        list(APPEND programs "STORE_SHELL=$<TARGET_FILE:example_store_shell>")
    endif()
    foreach(part advice attributes command continuous environment failing_calls kernel_rules limits
                 operations.Habits operations.Idleness operations.Verdicts operations.NoVerdict
                 operations.RealPrograms operations.OwnStore own_backups own_pools power_failures
                 real_programs replies restarts search servers signals)
        # What follows a dot is a class of that file.
        string(REPLACE "." ";" words ${part})
        list(POP_FRONT words file)
        add_test(NAME directory.${part} COMMAND ${Python3_EXECUTABLE} -B
                 ${CMAKE_CURRENT_SOURCE_DIR}/${file}_test.py ${words})
        set_tests_properties(directory.${part} PROPERTIES LABELS crash TIMEOUT 3600
                             COST ${cost_long} ENVIRONMENT "${programs}")
    endforeach()
endif()
