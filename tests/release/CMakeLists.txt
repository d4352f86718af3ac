# This build beside the programs of earlier releases, which a first test builds.
cinnabar_tests_start(cinnabar_program example_editor example_file_server example_window_server)

if(NOT TARGET cinnabar_node_program OR NOT TARGET example_editor)
    return()
endif()
add_executable(direct_node direct_node.cpp)
target_link_libraries(direct_node PRIVATE cinnabar::ipc cinnabar::cinnabar cinnabar_flags
                      cinnabar_unoptimised)

# release_tests(VERSION CLASS...) runs these classes of mixed_nodes_test.py.
function(release_tests VERSION)
    set(here ${CMAKE_CURRENT_SOURCE_DIR})
    set(release ${CMAKE_CURRENT_BINARY_DIR}/${VERSION})
    set(environment PYTHONPATH=${cinnabar_SOURCE_DIR}/tests/cli RELEASED_BUILD=${release}/build
        CINNABAR_PROGRAM=$<TARGET_FILE:cinnabar_program> DIRECT_NODE=$<TARGET_FILE:direct_node>
        CINNABAR_EXAMPLES=$<TARGET_FILE_DIR:example_editor> RELEASED_VERSION=${VERSION})
    set(build release.build.${VERSION})
    set(mixed release.mixed.${VERSION})

    add_test(NAME ${build} COMMAND ${here}/make_release ${VERSION} ${release})
    add_test(NAME ${mixed} COMMAND ${Python3_EXECUTABLE} -B ${here}/mixed_nodes_test.py ${ARGN})
    # tests/dax builds in the same folder.
    set_tests_properties(${build} PROPERTIES FIXTURES_SETUP released_${VERSION} COST ${cost_long}
                         TIMEOUT 1800 RESOURCE_LOCK release_${VERSION})
    set_tests_properties(${mixed} PROPERTIES FIXTURES_REQUIRED released_${VERSION} TIMEOUT 300)
    set_tests_properties(${build} ${mixed} PROPERTIES LABELS full SKIP_RETURN_CODE 77
                         ENVIRONMENT "${environment}")
endfunction()

release_tests(0.2.0 Mixed MixedWithEtcd)
release_tests(0.3.0 Mixed MixedWithEtcd MixedOverTheDirectLink)
release_tests(0.4.0 Mixed MixedWithEtcd MixedOverTheDirectLink)
release_tests(0.5.0 Mixed MixedWithEtcd MixedOverTheDirectLink)
release_tests(0.6.0 Mixed MixedWithEtcd MixedOverTheDirectLink)
