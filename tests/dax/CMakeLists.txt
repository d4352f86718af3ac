# Our programs in a virtual machine with a real kernel, persistent memory and failing disks.
cinnabar_tests_start(cinnabar_program)

if(NOT TARGET cinnabar_program OR NOT TARGET cinnabar_backup)
    return()
endif()
set(CINNABAR_KERNEL_DIR ${cinnabar_SOURCE_DIR}/build/kernel CACHE PATH
    "Unpacked packages of the kernels that the tests labelled dax boot (tools/kernel)")

add_executable(dax_guest guest.cpp)
set_target_properties(dax_guest PROPERTIES OUTPUT_NAME guest)
target_link_libraries(dax_guest PRIVATE cinnabar::cinnabar PkgConfig::PMEM cinnabar_flags)
add_subdirectory(faults)

set(released ${cinnabar_BINARY_DIR}/tests/release/0.3.0)
set(environment "CINNABAR_PROGRAM=$<TARGET_FILE:cinnabar_program>"
                "PYTHONPATH=${cinnabar_SOURCE_DIR}/tests"
                "DAX_GUEST=$<TARGET_FILE:dax_guest>"
                "DAX_FAULTS=$<TARGET_FILE:dax_faults>"
                "DAX_RELEASED_FAULTS=${released}/build/faults/faults"
                "CINNABAR_KERNEL_DIR=${CINNABAR_KERNEL_DIR}"
                "DAX_FOLDER=${CMAKE_CURRENT_BINARY_DIR}/machines")

# guest_test(NAME SCRIPT FUNCTION [ARGUMENT...]) adds the test dax.NAME.
function(guest_test NAME SCRIPT)
    add_test(NAME dax.${NAME}
             COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/${SCRIPT} ${ARGN})
    # tools/test runs two tests for each core, and QEMU needs a whole one.
    set_tests_properties(dax.${NAME} PROPERTIES LABELS dax TIMEOUT 1200 SKIP_RETURN_CODE 77
                         PROCESSORS 2 ENVIRONMENT "${environment}")
endfunction()

guest_test(prepare dax_test.py prepare)
set_tests_properties(dax.prepare PROPERTIES FIXTURES_SETUP dax_template)
foreach(name domains kills sweep pages creation private_memory)
    guest_test(${name} dax_test.py ${name})
    set_tests_properties(dax.${name} PROPERTIES FIXTURES_REQUIRED dax_template)
endforeach()

# Without any kernel, the tests of one series are still listed, and say why they are skipped.
file(GLOB all_series CONFIGURE_DEPENDS RELATIVE ${CINNABAR_KERNEL_DIR}
     ${CINNABAR_KERNEL_DIR}/[0-9]*)
if(NOT all_series)
    set(all_series 6.12)
endif()
foreach(series IN LISTS all_series)
    foreach(file_system ext4 xfs)
        set(place ${series} ${file_system})
        foreach(group log copies node)
            guest_test(faults.${series}.${file_system}.${group}
                       fault_test.py faults ${place} ${group})
        endforeach()
        guest_test(faults.${series}.${file_system}.controls fault_test.py controls ${place})
        guest_test(faults.${series}.${file_system}.rules fault_test.py rules ${place})
    endforeach()
    guest_test(faults.${series}.xfs.unreadable fault_test.py unreadable ${series})
    foreach(name commands power_failures benchmark volatile_memory manual)
        guest_test(device.${series}.${name} device_test.py ${name} ${series})
    endforeach()
    foreach(name pool mirror)
        guest_test(nfs.${series}.${name} nfs_test.py ${name} ${series})
    endforeach()
endforeach()

add_test(NAME dax.build_released
         COMMAND ${cinnabar_SOURCE_DIR}/tests/release/make_release 0.3.0 ${released} dax_faults)
set_tests_properties(dax.build_released PROPERTIES LABELS dax TIMEOUT 1800 SKIP_RETURN_CODE 77
                     FIXTURES_SETUP dax_released RESOURCE_LOCK release_0.3.0)
guest_test(faults.released fault_test.py released)
set_tests_properties(dax.faults.released PROPERTIES FIXTURES_REQUIRED dax_released)

# The crash tester restarts the same workloads, without a guest.
if(TARGET cinnabar_crash_directory AND NOT CINNABAR_SANITIZE)
    foreach(case Today Released)
        add_test(NAME directory.own_restarts.${case} COMMAND ${Python3_EXECUTABLE} -B
                 ${CMAKE_CURRENT_SOURCE_DIR}/../crashkit/directory/own_restarts_test.py ${case})
        set_tests_properties(directory.own_restarts.${case} PROPERTIES LABELS crash TIMEOUT 3600
                             ENVIRONMENT "${environment}")
    endforeach()
    set_tests_properties(directory.own_restarts.Released PROPERTIES LABELS full
                         FIXTURES_REQUIRED dax_released)
endif()
