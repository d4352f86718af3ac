# cinnabar_shows(TARGET MAP): a shared library with these symbols alone. It is never unloaded: it
# has threads, and handlers of exit.
function(cinnabar_shows TARGET MAP)
    set(map ${CMAKE_CURRENT_SOURCE_DIR}/${MAP})
    set_property(TARGET ${TARGET} APPEND PROPERTY LINK_DEPENDS ${map})
    target_link_options(${TARGET} PRIVATE
        LINKER:--version-script=${map},--no-undefined-version,--no-undefined,-z,nodelete)
endfunction()

add_subdirectory(postgres)
if(CINNABAR_BUILD_BINDINGS)
    add_subdirectory(c)
    if(CINNABAR_WITH_PYTHON)
        add_subdirectory(python)
    endif()
endif()
if(CINNABAR_BUILD_BINDINGS OR CINNABAR_BUILD_TOOLS)
    add_subdirectory(pmemlog)
    add_subdirectory(rocksdb)
endif()
if(CINNABAR_BUILD_EXAMPLES)
    add_subdirectory(examples)
endif()
