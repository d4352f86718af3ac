# The Go module: its tests, and the examples of its manual. They are built with the other tests, so
# that ctest only runs them. Go decides itself what has to be compiled again.
cinnabar_tests_start(cinnabar_program)

find_program(CINNABAR_GO go)
find_path(CINNABAR_GOCODE src/github.com/hashicorp/raft-boltdb PATHS /usr/share/gocode
          NO_DEFAULT_PATH)
if(NOT TARGET cinnabar_c)
    return()
elseif(NOT CINNABAR_GO OR NOT CINNABAR_GOCODE)
    add_test(NAME go.module COMMAND ${CMAKE_COMMAND} -E echo
             "skipped: Go, hashicorp/raft or raft-boltdb is missing; tools/setup installs them")
    set_tests_properties(go.module PROPERTIES SKIP_REGULAR_EXPRESSION skipped)
    return()
endif()

set(module ${cinnabar_SOURCE_DIR}/bindings/go)
set(out ${CMAKE_CURRENT_BINARY_DIR})
set(go ${CMAKE_COMMAND} -E env CINNABAR_GOCODE=${CINNABAR_GOCODE}
       ${module}/with-build ${cinnabar_BINARY_DIR} ${CINNABAR_GO})
file(GLOB_RECURSE sources CONFIGURE_DEPENDS *.go ${module}/*.go ${module}/testdata/*)
add_custom_command(OUTPUT built BYPRODUCTS test_go test_go_format first kv
    COMMAND ${go} test -vet=off -c -o ${out}/test_go .
    COMMAND ${go} test -vet=off -c -o ${out}/test_go_format cinnabar/raftstore
    COMMAND ${go} build -o ${out}/ cinnabar/raftstore/examples/first cinnabar/raftstore/examples/kv
    COMMAND ${CMAKE_COMMAND} -E touch ${out}/built
    DEPENDS ${sources} ${module}/with-build WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR}
    COMMENT "Building the Go module's tests and examples" VERBATIM)
add_custom_target(go_tests ALL DEPENDS built)
add_dependencies(go_tests cinnabar_c)

set(environment CINNABAR_GO_EXAMPLES=${out} CINNABAR_TEST_AS_DISK=1)
if(TARGET cinnabar_program)
    list(APPEND environment CINNABAR_PROGRAM=$<TARGET_FILE:cinnabar_program>)
endif()
add_test(NAME go.format COMMAND ${out}/test_go_format -test.v)
# The name of each test function begins with one of these words.
foreach(word Store Import Report Model Cluster Manual)
    string(TOLOWER ${word} name)
    add_test(NAME go.${name} COMMAND env --chdir=${CMAKE_CURRENT_SOURCE_DIR}
             ${out}/test_go -test.v -test.run ^Test${word})
    set_tests_properties(go.${name} PROPERTIES TIMEOUT 1200 ENVIRONMENT "${environment}")
endforeach()
