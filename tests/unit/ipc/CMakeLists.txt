# Nodes that call each other over gRPC, in one process.
if(NOT TARGET cinnabar_ipc)
    return()
endif()
include(${cinnabar_SOURCE_DIR}/tools/cmake/proto.cmake)
cinnabar_proto(cinnabar_bank_proto bank.proto ${CMAKE_CURRENT_SOURCE_DIR})

# branches.hpp, and what it needs.
add_library(cinnabar_branches INTERFACE)
target_sources(cinnabar_branches INTERFACE $<TARGET_OBJECTS:cinnabar_bank_proto>)
target_link_libraries(cinnabar_branches INTERFACE cinnabar_bank_proto)
target_include_directories(cinnabar_branches INTERFACE
    ${CMAKE_CURRENT_SOURCE_DIR} ${cinnabar_SOURCE_DIR}/tests ${cinnabar_SOURCE_DIR}/tests/unit/node
    ${cinnabar_SOURCE_DIR}/engine ${cinnabar_SOURCE_DIR}/engine/include)

cinnabar_test(ipc SOURCES calls_test.cpp handshake_test.cpp peers_test.cpp trust_test.cpp
              LIBRARIES ipc cinnabar_branches cinnabar_ipc_proto)
