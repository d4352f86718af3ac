# Compiles through ccache where it is installed, so that a clone in another folder reuses the
# objects. No path of this clone may then be in a compiler's options or in __FILE__. Objects with
# debug information name their folder, and are reused only there.
find_program(CINNABAR_CCACHE ccache DOC "The compiler cache; OFF builds without it")
if(CINNABAR_CCACHE AND NOT CMAKE_CXX_COMPILER_LAUNCHER)
    set(CMAKE_CXX_COMPILER_LAUNCHER env CCACHE_BASEDIR=${cinnabar_SOURCE_DIR} ${CINNABAR_CCACHE})
    add_compile_options(-fmacro-prefix-map=${cinnabar_SOURCE_DIR}/=)
endif()
