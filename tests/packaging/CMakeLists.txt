# What others get: the installation, used by find_package and by pkg-config from a moved prefix, and
# the source tree embedded in another project. The consumer sees public headers alone. Before that:
# what tools/setup installs.
cinnabar_tests_start(ALL_OF engine bindings tools)

set(prefix ${CMAKE_CURRENT_BINARY_DIR}/prefix)

function(add_packaging_test NAME)
    add_test(NAME packaging.${NAME}
             COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/check ${NAME} ${cinnabar_SOURCE_DIR}
                     ${CMAKE_BINARY_DIR} ${CMAKE_CURRENT_BINARY_DIR} ${CMAKE_INSTALL_LIBDIR})
    set(environment CXX=${CMAKE_CXX_COMPILER} CMAKE=${CMAKE_COMMAND}
        CTEST=${CMAKE_CTEST_COMMAND} VERSION=${cinnabar_VERSION} PYTHON=${CINNABAR_PYTHON})
    set_tests_properties(packaging.${NAME} PROPERTIES LABELS packaging TIMEOUT 900
                         SKIP_RETURN_CODE 77 ENVIRONMENT "${environment}")
endfunction()

add_packaging_test(install)
set_tests_properties(packaging.install PROPERTIES FIXTURES_SETUP installed
                     RESOURCE_LOCK build_tree)
set(names headers find_package pkg_config pkg_config_crash production manual)
if(TARGET cinnabar_c)
    list(APPEND names c)
endif()
foreach(name IN LISTS names)
    add_packaging_test(${name})
    set_tests_properties(packaging.${name} PROPERTIES FIXTURES_REQUIRED installed)
endforeach()
add_packaging_test(embedded)
set_tests_properties(packaging.embedded PROPERTIES COST ${cost_long})
if(TARGET cinnabar_python AND CMAKE_INSTALL_LIBDIR MATCHES "-linux-")    # as Debian has it
    add_packaging_test(deb)
    set_tests_properties(packaging.deb PROPERTIES RESOURCE_LOCK build_tree)
endif()
if(TARGET cinnabar_python)
    foreach(name pip free_threaded)
        add_packaging_test(${name})
        set_tests_properties(packaging.${name} PROPERTIES COST ${cost_long})
    endforeach()
    add_test(NAME packaging.python_folder COMMAND ${CINNABAR_PYTHON} -B
             ${CMAKE_CURRENT_SOURCE_DIR}/python_folder_test.py ${CMAKE_BINARY_DIR})
    set_tests_properties(packaging.python_folder PROPERTIES LABELS packaging TIMEOUT 300
                         RESOURCE_LOCK build_tree)
endif()
if(TARGET cinnabar_python AND TARGET cinnabar_program AND EXISTS /etc/debian_version)
    foreach(name bundle sdist bare_system)
        add_packaging_test(${name})
    endforeach()
    add_test(NAME packaging.bundle_contents COMMAND ${CINNABAR_PYTHON} -B
             ${CMAKE_CURRENT_SOURCE_DIR}/bundle_test.py ${CMAKE_BINARY_DIR}
             ${CMAKE_CURRENT_BINARY_DIR}/bundle)
    set_tests_properties(packaging.bundle PROPERTIES FIXTURES_SETUP bundled
                         RESOURCE_LOCK build_tree)
    set_tests_properties(packaging.bundle_contents PROPERTIES LABELS packaging TIMEOUT 300
                         FIXTURES_REQUIRED bundled RESOURCE_LOCK build_tree)
    set_tests_properties(packaging.sdist packaging.bare_system PROPERTIES FIXTURES_REQUIRED bundled
                         TIMEOUT 3000 COST ${cost_long})
endif()

add_test(NAME packaging.setup
         COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/setup_test.py
                 ${cinnabar_SOURCE_DIR})
set_tests_properties(packaging.setup PROPERTIES TIMEOUT 120)

foreach(name debian minimal)
    add_test(NAME packaging.install_page.${name} COMMAND ${Python3_EXECUTABLE} -B
             ${CMAKE_CURRENT_SOURCE_DIR}/install_page_test.py Page.test_${name})
    set_tests_properties(packaging.install_page.${name} PROPERTIES LABELS packaging TIMEOUT 3000
                         COST ${cost_long})
endforeach()
