# The member that hashicorp.py starts. It needs Debian's Go, hashicorp/raft and raft-boltdb.
find_program(CINNABAR_GO go)
find_path(CINNABAR_GOCODE src/github.com/hashicorp/raft-boltdb PATHS /usr/share/gocode
          NO_DEFAULT_PATH)
if(CINNABAR_GO AND CINNABAR_GOCODE AND TARGET cinnabar_c
   AND NOT CINNABAR_SANITIZE AND NOT CMAKE_CROSSCOMPILING)
    set(go_module ${cinnabar_SOURCE_DIR}/bindings/go)
    set(go_member ${CMAKE_CURRENT_BINARY_DIR}/cinnabar_hashicorp_member)
    file(GLOB go_sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_LIST_DIR}/hashicorp/*.go
         ${go_module}/*.go)
    add_custom_command(OUTPUT ${go_member}
        COMMAND ${CMAKE_COMMAND} -E env CINNABAR_GOCODE=${CINNABAR_GOCODE}
                ${go_module}/with-build ${cinnabar_BINARY_DIR}
                ${CINNABAR_GO} build -o ${go_member} .
        DEPENDS ${go_sources} WORKING_DIRECTORY ${CMAKE_CURRENT_LIST_DIR}/hashicorp VERBATIM)
    add_custom_target(cinnabar_hashicorp_bench ALL DEPENDS ${go_member})
    add_dependencies(cinnabar_hashicorp_bench cinnabar_c)
endif()
