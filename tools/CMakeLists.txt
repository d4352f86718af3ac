# The programs that are installed.
add_subdirectory(cli)
if(CINNABAR_INSTALL)
    add_subdirectory(package)
endif()
