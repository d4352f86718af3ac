# The house rules that a machine can read. clang-tidy takes minutes, so it is a target, not a test:
#   cmake --build build/default --target clang_tidy
set(here ${CMAKE_CURRENT_SOURCE_DIR})

add_test(NAME tidy.rules COMMAND ${Python3_EXECUTABLE} -B ${here}/tidy.py ${cinnabar_SOURCE_DIR})
add_test(NAME tidy.rules_bite COMMAND ${Python3_EXECUTABLE} -B ${here}/tidy_test.py)
add_test(NAME tidy.format COMMAND ${here}/format ${cinnabar_SOURCE_DIR})
add_test(NAME tidy.lint_finds COMMAND ${Python3_EXECUTABLE} -B ${here}/lint_test.py)
add_test(NAME tidy.test_script COMMAND ${Python3_EXECUTABLE} -B ${here}/test_script_test.py)
add_test(NAME tidy.shared_objects COMMAND ${Python3_EXECUTABLE} -B ${here}/shared_objects_test.py)
add_test(NAME tidy.time_limit COMMAND ${Python3_EXECUTABLE} -B ${here}/time_limit_test.py)
set_tests_properties(tidy.rules tidy.rules_bite tidy.format tidy.lint_finds PROPERTIES LABELS tidy)
set_tests_properties(tidy.format tidy.lint_finds tidy.shared_objects PROPERTIES SKIP_RETURN_CODE 77)

find_program(RUN_CLANG_TIDY NAMES run-clang-tidy-14 run-clang-tidy)
if(RUN_CLANG_TIDY)
    add_custom_target(clang_tidy USES_TERMINAL
        COMMAND ${RUN_CLANG_TIDY} -quiet -p ${CMAKE_BINARY_DIR} -j 2
                "^${cinnabar_SOURCE_DIR}/(engine|bench|tools|bindings)/" VERBATIM)
endif()
