# The programs that are installed.
add_subdirectory(cinnabar)
add_subdirectory(preload)
add_subdirectory(crash)
add_subdirectory(simulate)
if(TARGET cinnabar_ipc)
    add_subdirectory(node)
endif()
