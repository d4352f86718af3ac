# `cinnabar crash run --file` on programs that flush by their own instructions. The scripts compile
# those programs. A sanitizer cannot be preloaded.
cinnabar_tests_start(cinnabar_program)

if(NOT TARGET cinnabar_program OR NOT CINNABAR_ZYDIS OR CINNABAR_SANITIZE)
    return()
endif()
foreach(part coverage large_pools operations programs structures tokens ways)
    add_test(NAME instructions.${part}
             COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/${part}_test.py)
    set_tests_properties(instructions.${part} PROPERTIES LABELS crash TIMEOUT 3000
                         SKIP_REGULAR_EXPRESSION "Ran 0 tests in [0-9.]+s\n+OK .skipped"
                         ENVIRONMENT "CINNABAR_PROGRAM=$<TARGET_FILE:cinnabar_program>")
    set_property(TEST instructions.${part} APPEND PROPERTY ENVIRONMENT
                 PYTHONPATH=${cinnabar_SOURCE_DIR}/tests)
endforeach()
