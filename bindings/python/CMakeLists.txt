# The package cinnabar_log, in this folder of the build: for the system's Python, unless
# Python_EXECUTABLE names another. The module has the C ABI within it, and needs no libcinnabar.
set(CINNABAR_PYTHON ${Python_EXECUTABLE} CACHE INTERNAL "")
set(CINNABAR_PYTHON_MINOR ${Python_VERSION_MINOR} CACHE INTERNAL "")
set(CINNABAR_PYTHON_DIR lib/python3/dist-packages CACHE STRING
    "Where the Python package is installed, from the prefix on")

Python_add_library(cinnabar_python MODULE WITH_SOABI
    native/border.cpp native/crash.cpp native/log.cpp native/memory.cpp native/node.cpp
    native/signals.cpp native/state.cpp)
set_target_properties(cinnabar_python PROPERTIES OUTPUT_NAME _native UNITY_BUILD ON
    CXX_VISIBILITY_PRESET hidden LIBRARY_OUTPUT_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR}/cinnabar_log)
target_link_libraries(cinnabar_python PRIVATE cinnabar_c_static pybind11::headers cinnabar_flags)
if(TARGET cinnabar_crash_directory)
    target_sources(cinnabar_python PRIVATE native/crash_directory.cpp)
    set_source_files_properties(native/crash_directory.cpp PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
    target_link_libraries(cinnabar_python PRIVATE cinnabar_crash_directory)
endif()
target_link_options(cinnabar_python PRIVATE LINKER:--exclude-libs,ALL)

file(GLOB files CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} cinnabar_log/*.*)
file(MAKE_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR}/cinnabar_log)
foreach(file IN LISTS files)
    file(CREATE_LINK ${CMAKE_CURRENT_SOURCE_DIR}/${file} ${CMAKE_CURRENT_BINARY_DIR}/${file}
         SYMBOLIC)
endforeach()
if(CINNABAR_INSTALL)
    set(folder ${CINNABAR_PYTHON_DIR}/cinnabar_log)
    install(TARGETS cinnabar_python LIBRARY DESTINATION ${folder} COMPONENT python)
    install(FILES ${files} DESTINATION ${folder} COMPONENT python)
endif()
