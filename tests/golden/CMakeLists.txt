# Pools of every format that was released. README.md says how they are made.
cinnabar_tests_start(cinnabar_program pool_driver pool_teller ALL_OF bindings/examples)

if(TARGET pool_teller)
    add_executable(golden_node golden_node.cpp)
    target_link_libraries(golden_node PRIVATE cinnabar::cinnabar cinnabar_flags)
    set(environment
        CINNABAR_GOLDEN_NODE=$<TARGET_FILE:golden_node>
        CINNABAR_POOL_DRIVER=$<TARGET_FILE:pool_driver>
        CINNABAR_PROGRAM=$<TARGET_FILE:cinnabar_program>
        CINNABAR_POOL_TELLER=$<TARGET_FILE:pool_teller>)
    add_test(NAME format.golden_pools
             COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/golden_pools_test.py)
    set_tests_properties(format.golden_pools PROPERTIES
        LABELS format TIMEOUT 120
        ENVIRONMENT "${environment}")
endif()
add_executable(golden_raft golden_raft.cpp)
target_link_libraries(golden_raft PRIVATE cinnabar::raft cinnabar_flags)
add_test(NAME format.golden_raft
         COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/golden_raft_test.py)
set_tests_properties(format.golden_raft PROPERTIES LABELS format TIMEOUT 240
                     ENVIRONMENT CINNABAR_GOLDEN_RAFT=$<TARGET_FILE:golden_raft>)
if(TARGET cinnabar_node_program AND TARGET example_editor)
    set(environment PYTHONPATH=${cinnabar_SOURCE_DIR}/tests/cli
        CINNABAR_PROGRAM=$<TARGET_FILE:cinnabar_program>
        CINNABAR_EXAMPLES=$<TARGET_FILE_DIR:example_editor>)
    add_test(NAME format.golden_folders
             COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/golden_folders_test.py)
    set_tests_properties(format.golden_folders PROPERTIES LABELS format TIMEOUT 240
                         ENVIRONMENT "${environment}")
endif()
