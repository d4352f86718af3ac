# Our programs in a virtual machine with a real kernel, persistent memory and failing disks.
if(NOT TARGET cinnabar_program)
    return()
endif()
set(CINNABAR_KERNEL_DIR ${cinnabar_SOURCE_DIR}/build/kernel CACHE PATH
    "Unpacked packages of the kernels that the tests labelled dax boot (tools/kernel)")

add_executable(dax_guest guest.cpp)
set_target_properties(dax_guest PROPERTIES OUTPUT_NAME guest)
target_link_libraries(dax_guest PRIVATE cinnabar::cinnabar PkgConfig::PMEM cinnabar_flags)

set(environment "CINNABAR_PROGRAM=$<TARGET_FILE:cinnabar_program>"
                "DAX_GUEST=$<TARGET_FILE:dax_guest>"
                "CINNABAR_KERNEL_DIR=${CINNABAR_KERNEL_DIR}"
                "DAX_FOLDER=${CMAKE_CURRENT_BINARY_DIR}/machines")

# guest_test(NAME SCRIPT FUNCTION [ARGUMENT...]) adds the test dax.NAME.
function(guest_test NAME SCRIPT)
    add_test(NAME dax.${NAME}
             COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/${SCRIPT} ${ARGN})
    set_tests_properties(dax.${NAME} PROPERTIES LABELS dax TIMEOUT 300 SKIP_RETURN_CODE 77
                         ENVIRONMENT "${environment}")
endfunction()

guest_test(prepare dax_test.py prepare)
set_tests_properties(dax.prepare PROPERTIES FIXTURES_SETUP dax_template)
foreach(name domains kills sweep pages creation private_memory)
    guest_test(${name} dax_test.py ${name})
    set_tests_properties(dax.${name} PROPERTIES FIXTURES_REQUIRED dax_template)
endforeach()
