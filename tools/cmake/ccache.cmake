# Compiles through ccache where it is installed, so that a clone in another folder reuses the
# objects. No path of this clone may then be in a compiler's options or in __FILE__. Objects with
# debug information name their folder, and are reused only there.
find_program(CINNABAR_CCACHE ccache DOC "The compiler cache; OFF builds without it")
if(NOT CINNABAR_CCACHE OR CMAKE_CXX_COMPILER_LAUNCHER)
    return()
endif()
# ccache fails if it cannot write its folder, as for a user without a home.
file(WRITE ${PROJECT_BINARY_DIR}/CMakeFiles/ccache_probe.cpp "int probe;\n")
execute_process(COMMAND ${CINNABAR_CCACHE} ${CMAKE_CXX_COMPILER} -c ccache_probe.cpp
                WORKING_DIRECTORY ${PROJECT_BINARY_DIR}/CMakeFiles
                RESULT_VARIABLE ccache_failed ERROR_VARIABLE ccache_message)
if(ccache_failed)
    message(NOTICE "-- Building without ccache: ${ccache_message}")
else()
    # The setting of g++'s garbage collector does not change the object.
    set(CMAKE_CXX_COMPILER_LAUNCHER env CCACHE_BASEDIR=${cinnabar_SOURCE_DIR}
        CCACHE_IGNOREOPTIONS=${rare_collection} ${CINNABAR_CCACHE})
    if(CINNABAR_WERROR)
        list(PREPEND CMAKE_CXX_COMPILER_LAUNCHER ${CMAKE_CURRENT_LIST_DIR}/fail_on_warnings)
    endif()
    add_compile_options(-fmacro-prefix-map=${cinnabar_SOURCE_DIR}/=)
endif()
