# Our programs in a virtual machine with persistent memory: a real kernel, a real DAX mapping.
if(NOT TARGET cinnabar_program)
    return()
endif()
set(CINNABAR_KERNEL_DIR ${cinnabar_SOURCE_DIR}/build/kernel CACHE PATH
    "Unpacked package of the kernel that the tests labelled dax boot (tools/kernel)")

add_executable(dax_guest guest.cpp)
set_target_properties(dax_guest PROPERTIES OUTPUT_NAME guest)
target_link_libraries(dax_guest PRIVATE cinnabar::cinnabar PkgConfig::PMEM cinnabar_flags)

# TIMEOUT is for a machine with much else to do: a boot takes three seconds, a test up to ten boots.
foreach(name prepare domains kills sweep pages creation private_memory)
    add_test(NAME dax.${name}
             COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/dax_test.py ${name})
    set(environment "CINNABAR_PROGRAM=$<TARGET_FILE:cinnabar_program>"
                    "DAX_GUEST=$<TARGET_FILE:dax_guest>"
                    "CINNABAR_KERNEL_DIR=${CINNABAR_KERNEL_DIR}"
                    "DAX_FOLDER=${CMAKE_CURRENT_BINARY_DIR}/machines")
    set_tests_properties(dax.${name} PROPERTIES LABELS dax TIMEOUT 400 SKIP_RETURN_CODE 77
                         ENVIRONMENT "${environment}" FIXTURES_REQUIRED dax_template)
endforeach()
set_tests_properties(dax.prepare PROPERTIES FIXTURES_SETUP dax_template FIXTURES_REQUIRED "")
