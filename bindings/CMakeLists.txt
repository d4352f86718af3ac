# cinnabar_shows(TARGET MAP): a shared library with these symbols alone. It is never unloaded: it
# has threads, and handlers of exit.
function(cinnabar_shows TARGET MAP)
    set(map ${CMAKE_CURRENT_SOURCE_DIR}/${MAP})
    set_property(TARGET ${TARGET} APPEND PROPERTY LINK_DEPENDS ${map})
    target_link_options(${TARGET} PRIVATE
        LINKER:--version-script=${map},--no-undefined-version,--no-undefined,-z,nodelete)
endfunction()

# cinnabar_grpc_plugin(TARGET HOST FOLDER PATH): the shared library HOST, which is built in FOLDER,
# loads gRPC from a plug-in at PATH from there (engine/ipc/grpc_module.hpp).
function(cinnabar_grpc_plugin TARGET HOST FOLDER PATH)
    set(here ${cinnabar_SOURCE_DIR}/bindings/c)
    add_library(${TARGET}_loader OBJECT ${here}/grpc_loader.cpp)
    set_target_properties(${TARGET}_loader PROPERTIES POSITION_INDEPENDENT_CODE ON)
    target_compile_definitions(${TARGET}_loader PRIVATE GRPC_PLUGIN="${PATH}")
    target_include_directories(${TARGET}_loader PRIVATE ${cinnabar_SOURCE_DIR}/engine)
    target_link_libraries(${TARGET}_loader PRIVATE cinnabar::rpc cinnabar_rpc_proto cinnabar_flags)
    target_sources(${HOST} PRIVATE $<TARGET_OBJECTS:${TARGET}_loader>)
    if(NOT TARGET cinnabar_ipc)
        return()
    endif()
    add_library(${TARGET} MODULE)
    cmake_path(GET PATH PARENT_PATH folder)
    cmake_path(GET PATH STEM LAST_ONLY name)
    set_target_properties(${TARGET} PROPERTIES PREFIX "" OUTPUT_NAME ${name} LINKER_LANGUAGE CXX
        LIBRARY_OUTPUT_DIRECTORY ${FOLDER}/${folder})
    target_link_libraries(${TARGET} PRIVATE cinnabar_grpc_objects cinnabar_ipc_proto
        cinnabar_rpc_basics cinnabar_rpc_proto cinnabar::os)
    file(RELATIVE_PATH map ${CMAKE_CURRENT_SOURCE_DIR} ${here}/grpc_plugin.map)
    cinnabar_shows(${TARGET} ${map})
endfunction()

add_subdirectory(postgres)
if(CINNABAR_BUILD_BINDINGS)
    add_subdirectory(c)
    add_subdirectory(libraft)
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
