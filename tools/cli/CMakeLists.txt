# The command line: `cinnabar`, and the programs to which it hands some verbs.
if(CINNABAR_SANITIZE)    # Instrumented code is very slow to optimise.
    add_compile_options(-O0 -U_FORTIFY_SOURCE)
endif()
add_subdirectory(atomic)
add_subdirectory(cinnabar)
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
