# libcinnabar.so.0: the C ABI, with all of the engine within it. The other bindings stand on the
# same code, as static libraries.

add_library(cinnabar_handles STATIC errors.cpp handles.cpp)
target_include_directories(cinnabar_handles PUBLIC include)
target_link_libraries(cinnabar_handles PUBLIC cinnabar::base PRIVATE cinnabar_flags)

add_library(cinnabar_c_static STATIC backup.cpp breadcrumbs.cpp crash.cpp key_value.cpp log.cpp
            memory.cpp node.cpp node_waits.cpp participant.cpp raft.cpp reports.cpp state.cpp
            stream.cpp)
set_target_properties(cinnabar_handles cinnabar_c_static PROPERTIES POSITION_INDEPENDENT_CODE ON)
target_include_directories(cinnabar_c_static PRIVATE ${cinnabar_SOURCE_DIR}/engine)
target_compile_definitions(cinnabar_c_static PRIVATE CINNABAR_VERSION="${PROJECT_VERSION}")
target_link_libraries(cinnabar_c_static PUBLIC cinnabar_handles
    PRIVATE cinnabar::cinnabar cinnabar::backup cinnabar::crash nlohmann_json::nlohmann_json
            cinnabar_flags)

add_library(cinnabar_c SHARED $<TARGET_OBJECTS:cinnabar_c_static>)
add_library(cinnabar::c ALIAS cinnabar_c)
set_target_properties(cinnabar_c PROPERTIES OUTPUT_NAME cinnabar EXPORT_NAME c
                      VERSION ${PROJECT_VERSION} SOVERSION 0)
target_include_directories(cinnabar_c
    INTERFACE $<BUILD_INTERFACE:${CMAKE_CURRENT_SOURCE_DIR}/include>)
target_link_libraries(cinnabar_c
    PRIVATE cinnabar_handles cinnabar::cinnabar cinnabar::backup cinnabar::crash)
cinnabar_shows(cinnabar_c cinnabar.map)

if(CINNABAR_INSTALL)
    install(FILES include/cinnabar.h include/cinnabar_crash.h include/cinnabar_kv.h
                  include/cinnabar_raft.h
            DESTINATION ${CMAKE_INSTALL_INCLUDEDIR})
    install(TARGETS cinnabar_c EXPORT cinnabar-c LIBRARY COMPONENT runtime NAMELINK_COMPONENT dev
            INCLUDES DESTINATION ${CMAKE_INSTALL_INCLUDEDIR})
    install(EXPORT cinnabar-c NAMESPACE cinnabar:: FILE cinnabar-c-targets.cmake
            DESTINATION ${CMAKE_INSTALL_LIBDIR}/cmake/cinnabar)
    cinnabar_pc(cinnabar-c DESCRIPTION "${PROJECT_DESCRIPTION}, for C" LIBS -lcinnabar)
    # The Go module is only source on top of this library. Debian's Go libraries are there too.
    install(DIRECTORY ../go/ DESTINATION ${CMAKE_INSTALL_DATADIR}/gocode/src/cinnabar/raftstore
            FILES_MATCHING PATTERN *.go PATTERN go.mod PATTERN *_test.go EXCLUDE
            PATTERN testdata EXCLUDE)
endif()

# libcinnabar_rpc.so.0 is all of that, with calls between nodes and PostgreSQL.
if(NOT TARGET cinnabar_rpc)
    return()
endif()
add_library(cinnabar_c_rpc_objects OBJECT responder.cpp rpc.cpp)
set_target_properties(cinnabar_c_rpc_objects PROPERTIES POSITION_INDEPENDENT_CODE ON)
target_link_libraries(cinnabar_c_rpc_objects PUBLIC cinnabar_handles cinnabar::rpc
                      PRIVATE cinnabar_flags)
if(TARGET cinnabar_postgres)
    target_sources(cinnabar_c_rpc_objects PRIVATE postgres.cpp)
    target_link_libraries(cinnabar_c_rpc_objects PUBLIC cinnabar::postgres)
endif()

add_library(cinnabar_c_rpc SHARED $<TARGET_OBJECTS:cinnabar_c_static>)
add_library(cinnabar::c_rpc ALIAS cinnabar_c_rpc)
set_target_properties(cinnabar_c_rpc PROPERTIES OUTPUT_NAME cinnabar_rpc EXPORT_NAME c_rpc
                      VERSION ${PROJECT_VERSION} SOVERSION 0)
target_include_directories(cinnabar_c_rpc
    INTERFACE $<BUILD_INTERFACE:${CMAKE_CURRENT_SOURCE_DIR}/include>)
target_link_libraries(cinnabar_c_rpc
    PRIVATE cinnabar_c_rpc_objects cinnabar::cinnabar cinnabar::backup cinnabar::crash)
target_link_options(cinnabar_c_rpc PRIVATE LINKER:--as-needed)
cinnabar_shows(cinnabar_c_rpc cinnabar.map)
cinnabar_shows(cinnabar_c_rpc cinnabar_rpc.map)
cinnabar_grpc_plugin(cinnabar_c_grpc cinnabar_c_rpc ${CMAKE_CURRENT_BINARY_DIR}
                     cinnabar/grpc-${PROJECT_VERSION}.so)
if(CINNABAR_INSTALL AND TARGET cinnabar_c_grpc)
    install(TARGETS cinnabar_c_grpc LIBRARY DESTINATION ${CMAKE_INSTALL_LIBDIR}/cinnabar
            COMPONENT rpc)
endif()

if(CINNABAR_INSTALL)
    install(FILES include/cinnabar_rpc.h DESTINATION ${CMAKE_INSTALL_INCLUDEDIR})
    install(TARGETS cinnabar_c_rpc EXPORT cinnabar-c-rpc
            LIBRARY COMPONENT rpc NAMELINK_COMPONENT dev
            INCLUDES DESTINATION ${CMAKE_INSTALL_INCLUDEDIR})
    install(EXPORT cinnabar-c-rpc NAMESPACE cinnabar::
            DESTINATION ${CMAKE_INSTALL_LIBDIR}/cmake/cinnabar)
    cinnabar_pc(cinnabar-c-rpc DESCRIPTION "Transactions between nodes, for C" LIBS -lcinnabar_rpc)
endif()
