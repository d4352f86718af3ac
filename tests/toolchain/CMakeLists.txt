# The product, built with the newest compiler and libraries of conda-forge.
add_test(NAME toolchain.newest
         COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/newest ${cinnabar_SOURCE_DIR}
                 ${CMAKE_BINARY_DIR}/../toolchain)
set_tests_properties(toolchain.newest PROPERTIES LABELS full TIMEOUT 5400 SKIP_RETURN_CODE 77)
