# This build beside the programs of release 0.2.0, which the first test builds.
if(NOT TARGET cinnabar_node_program OR NOT TARGET example_editor)
    return()
endif()
set(here ${CMAKE_CURRENT_SOURCE_DIR})
set(release ${CMAKE_CURRENT_BINARY_DIR}/0.2.0)
set(environment PYTHONPATH=${cinnabar_SOURCE_DIR}/tests/cli RELEASED_BUILD=${release}/build
    CINNABAR_PROGRAM=$<TARGET_FILE:cinnabar_program>
    CINNABAR_EXAMPLES=$<TARGET_FILE_DIR:example_editor>)

add_test(NAME release.build COMMAND ${here}/make_release 0.2.0 ${release})
add_test(NAME release.mixed COMMAND ${Python3_EXECUTABLE} -B ${here}/mixed_nodes_test.py)
set_tests_properties(release.build PROPERTIES FIXTURES_SETUP released COST ${cost_long})
set_tests_properties(release.mixed PROPERTIES FIXTURES_REQUIRED released)
set_tests_properties(release.build release.mixed PROPERTIES LABELS full TIMEOUT 1800
                     SKIP_RETURN_CODE 77 ENVIRONMENT "${environment}")
