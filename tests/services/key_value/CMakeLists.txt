# KeyValueStore and its tree.
cinnabar_test(key_value SOURCES tree_test.cpp store_test.cpp model_test.cpp early_release_test.cpp
                                stored_form_test.cpp
              LIBRARIES services UNOPTIMISED)
target_link_options(test_key_value PRIVATE LINKER:--wrap=msync)
if(NOT CINNABAR_SANITIZE)
    cinnabar_test(key_value_memory SOURCES memory_test.cpp ../../log/failing_new.cpp
                  LIBRARIES services UNOPTIMISED)
endif()

# `cinnabar crash run` in both modes.
cinnabar_tests_start(cinnabar_program)
if(TARGET cinnabar_program AND TARGET cinnabar_crash_directory AND NOT CINNABAR_SANITIZE)
    add_executable(key_value_crash crash_program.cpp)
    target_link_libraries(key_value_crash PRIVATE cinnabar::services cinnabar_flags
                                                  cinnabar_unoptimised)
    target_link_options(key_value_crash PRIVATE LINKER:--wrap=msync)
    set(programs "CINNABAR_PROGRAM=$<TARGET_FILE:cinnabar_program>"
        "KEY_VALUE_CRASH=$<TARGET_FILE:key_value_crash>"
        PYTHONPATH=${cinnabar_SOURCE_DIR}/tests:${cinnabar_SOURCE_DIR}/tests/crashkit/directory)
    foreach(mode Directory File)
        add_test(NAME key_value_crash.${mode} COMMAND ${Python3_EXECUTABLE} -B
                 ${CMAKE_CURRENT_SOURCE_DIR}/crash_run_test.py ${mode})
        set_tests_properties(key_value_crash.${mode} PROPERTIES LABELS crash TIMEOUT 1800
                             ENVIRONMENT "${programs}")
    endforeach()
endif()
