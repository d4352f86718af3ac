# Promela models, checked by spin.
set(tools SPIN=${CINNABAR_SPIN} COMPILER=${CMAKE_CXX_COMPILER})
foreach(name wake_up commit)
    add_test(NAME model.${name}
             COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/${name}_test.py)
    set_tests_properties(model.${name} PROPERTIES LABELS model TIMEOUT 300 ENVIRONMENT "${tools}")
endforeach()
