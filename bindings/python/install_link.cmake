# Run by `cmake --install` after the package is in ${python_folder}. It links to the package from
# ${python_link_folder}, which is the same for every version of Python and so suits PYTHONPATH.
set(root "$ENV{DESTDIR}${CMAKE_INSTALL_PREFIX}")
file(MAKE_DIRECTORY "${root}/${python_link_folder}")
file(REAL_PATH "${root}/${python_link_folder}" link_folder)
file(REAL_PATH "${root}/${python_folder}" package_folder)
if(NOT link_folder STREQUAL package_folder)
    file(RELATIVE_PATH target "${link_folder}" "${package_folder}/cinnabar_log")
    file(REMOVE_RECURSE "${link_folder}/cinnabar_log")    # An earlier release has its files there.
    file(CREATE_LINK "${target}" "${link_folder}/cinnabar_log" SYMBOLIC)
    list(APPEND CMAKE_INSTALL_MANIFEST_FILES
         "${CMAKE_INSTALL_PREFIX}/${python_link_folder}/cinnabar_log")
endif()
