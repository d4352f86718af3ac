# The command line: `cinnabar`, the programs to which it hands some verbs, and the library that
# `cinnabar crash run` preloads into a workload.
if(CINNABAR_SANITIZE)    # Instrumented code is very slow to optimise.
    add_compile_options(-O0 -U_FORTIFY_SOURCE)
endif()
add_subdirectory(cinnabar)
add_subdirectory(preload)
add_subdirectory(crash)
add_subdirectory(simulate)
if(TARGET cinnabar_rpc AND SERVE_FOUND)
    add_subdirectory(node)
endif()

foreach(helper cinnabar_crash_program cinnabar_simulate_program cinnabar_node_program)
    if(TARGET ${helper} AND NOT CINNABAR_PROGRAM_ALONE)
        add_dependencies(cinnabar_program ${helper})
    endif()
endforeach()
