# The package cinnabar_log, in this folder of the build: for the system's Python, unless
# Python_EXECUTABLE names another. The module has the C ABI within it, and needs no libcinnabar.
set(CINNABAR_PYTHON ${Python_EXECUTABLE} CACHE INTERNAL "")
set(CINNABAR_PYTHON_MINOR ${Python_VERSION_MINOR} CACHE INTERNAL "")
set(usual_folder lib/python3/dist-packages)
set(CINNABAR_PYTHON_DIR ${usual_folder} CACHE STRING
    "The Python package's folder in the prefix; the default gets a link to where Python looks")

Python_add_library(cinnabar_python MODULE WITH_SOABI
    native/border.cpp native/completions.cpp native/crash.cpp native/key_value.cpp
    native/log.cpp native/memory.cpp native/node.cpp native/notices.cpp
    native/reentry.cpp native/rpc.cpp native/signals.cpp native/state.cpp)
set_target_properties(cinnabar_python PROPERTIES OUTPUT_NAME _native
    CXX_VISIBILITY_PRESET hidden LIBRARY_OUTPUT_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR}/cinnabar_log)
target_link_libraries(cinnabar_python PRIVATE cinnabar_c_static pybind11::headers cinnabar_flags)
target_include_directories(cinnabar_python PRIVATE ${cinnabar_SOURCE_DIR}/engine)
if(TARGET cinnabar_crash_directory)
    target_sources(cinnabar_python PRIVATE native/crash_directory.cpp)
    set_source_files_properties(native/crash_directory.cpp PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
    target_link_libraries(cinnabar_python PRIVATE cinnabar_crash_directory)
endif()
set(map ${CMAKE_CURRENT_SOURCE_DIR}/native/native.map)
set_property(TARGET cinnabar_python PROPERTY LINK_DEPENDS ${map})
target_link_options(cinnabar_python
    PRIVATE LINKER:--version-script=${map},-Bsymbolic,-soname,$<TARGET_FILE_NAME:cinnabar_python>)

# The plug-in (native/rpc.cpp) has no engine of its own. So it takes the files of its libraries, and
# not their targets, which would bring the engine with them.
if(TARGET cinnabar_c_rpc_objects)
    add_library(cinnabar_python_plugin MODULE $<TARGET_OBJECTS:cinnabar_c_rpc_objects>)
    set_target_properties(cinnabar_python_plugin PROPERTIES PREFIX "" OUTPUT_NAME _rpc_plugin
        LIBRARY_OUTPUT_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR}/cinnabar_log LINKER_LANGUAGE CXX
        INSTALL_RPATH "$ORIGIN" BUILD_WITH_INSTALL_RPATH ON)
    if(TARGET cinnabar_postgres)
        target_link_libraries(cinnabar_python_plugin
            PRIVATE $<TARGET_FILE:cinnabar_postgres> PkgConfig::LIBPQ)
        add_dependencies(cinnabar_python_plugin cinnabar_postgres)
    endif()
    target_link_libraries(cinnabar_python_plugin
        PRIVATE $<TARGET_FILE:cinnabar_rpc> PkgConfig::CINNABAR_RPC)
    if(CINNABAR_SHARED_LIBS)
        target_link_libraries(cinnabar_python_plugin PRIVATE cinnabar::services)
        set_property(TARGET cinnabar_python_plugin
                     APPEND PROPERTY INSTALL_RPATH ${CMAKE_INSTALL_RPATH})
    else()
        string(JOIN ,cinnabar_ whole WHOLE_ARCHIVE base seam os wait locks commit node)
        set_property(TARGET cinnabar_python PROPERTY LINK_LIBRARY_OVERRIDE ${whole})
    endif()
    add_dependencies(cinnabar_python_plugin cinnabar_rpc cinnabar_python)
    # As a library, CMake would look for the module by a name that begins with "lib".
    target_link_options(cinnabar_python_plugin PRIVATE LINKER:--no-as-needed
        $<TARGET_FILE:cinnabar_python> LINKER:--as-needed,--allow-shlib-undefined)
    set_property(TARGET cinnabar_python_plugin PROPERTY LINK_DEPENDS $<TARGET_FILE:cinnabar_python>)
    cinnabar_shows(cinnabar_python_plugin native/plugin.map)
    set(plugin cinnabar_python_plugin)
    cinnabar_grpc_plugin(cinnabar_python_grpc ${plugin} ${CMAKE_CURRENT_BINARY_DIR}/cinnabar_log
                         _grpc_plugin.so)
    if(TARGET cinnabar_python_grpc)
        list(APPEND plugin cinnabar_python_grpc)
    endif()
endif()
add_custom_target(cinnabar_python_package)
add_dependencies(cinnabar_python_package cinnabar_python ${plugin})

file(GLOB files CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} cinnabar_log/*.*)
file(MAKE_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR}/cinnabar_log)
foreach(file IN LISTS files)
    file(CREATE_LINK ${CMAKE_CURRENT_SOURCE_DIR}/${file} ${CMAKE_CURRENT_BINARY_DIR}/${file}
         SYMBOLIC)
endforeach()
if(NOT CINNABAR_INSTALL)
    return()
endif()

# Where Python looks depends on the prefix, which `cmake --install --prefix` may still change.
set(folder ${CINNABAR_PYTHON_DIR})
if(CINNABAR_PYTHON_DIR STREQUAL usual_folder)
    set(folder "\${python_folder}")
    install(CODE "set(python_link_folder ${usual_folder})
        execute_process(OUTPUT_VARIABLE python_folder COMMAND_ERROR_IS_FATAL ANY
            COMMAND [[${Python_EXECUTABLE}]] [[${CMAKE_CURRENT_SOURCE_DIR}/install_folder.py]]
                    \"\${CMAKE_INSTALL_PREFIX}/\")" COMPONENT python)
endif()
install(TARGETS cinnabar_python ${plugin} LIBRARY DESTINATION ${folder}/cinnabar_log
        COMPONENT python)
install(FILES ${files} DESTINATION ${folder}/cinnabar_log COMPONENT python)
if(CINNABAR_PYTHON_DIR STREQUAL usual_folder)
    install(SCRIPT install_link.cmake COMPONENT python)
endif()
