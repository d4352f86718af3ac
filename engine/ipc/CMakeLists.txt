# Calls between nodes. cinnabar::rpc has the direct and UCX links, and cinnabar::ipc adds
# gRPC, which etcd needs too. Each of the two archives is complete.
if(NOT CINNABAR_WITH_RPC)
    return()
endif()

function(ipc_objects NAME)
    add_library(${NAME} OBJECT ${ARGN})
    set_target_properties(${NAME} PROPERTIES POSITION_INDEPENDENT_CODE ON)
    cinnabar_tune_for_commits(${NAME})
    target_include_directories(${NAME} PRIVATE ${cinnabar_SOURCE_DIR}/engine include)
    target_link_libraries(${NAME} PRIVATE cinnabar::node cinnabar_flags cinnabar_rpc_proto)
endfunction()

cinnabar_proto(cinnabar_rpc_proto ${cinnabar_SOURCE_DIR}/engine
    MESSAGES ipc/peer.proto ipc/operator.proto)
cinnabar_proto(cinnabar_etcd_proto ${cinnabar_SOURCE_DIR}/engine MESSAGES ipc/etcd.proto)
# The plug-in with gRPC has a copy of these.
ipc_objects(cinnabar_rpc_basics
    headroom.cpp link/socket_file.cpp session/address.cpp
    tls/certificate_watcher.cpp tls/pem_files.cpp tls/revocations.cpp tls/server_check.cpp
    tls/trust.cpp)
# The simulation compiles these once more, with mutants.
ipc_objects(cinnabar_rpc_core
    core/address_book.cpp core/call_part.cpp core/calls.cpp core/continuity.cpp core/handshake.cpp
    core/proto_bytes.cpp core/relay.cpp core/route.cpp core/routes.cpp core/sessions.cpp
    core/wire.cpp)
ipc_objects(cinnabar_rpc_objects
    connected.cpp grpc_host.cpp rpc_node.cpp
    session/call_channel.cpp session/call_server.cpp
    session/call_tags.cpp session/hand_overs.cpp session/inbox.cpp session/orders.cpp
    session/incoming_call.cpp session/outgoing_call.cpp session/outbox.cpp
    session/peers.cpp session/direct_orders.cpp session/reply_spill.cpp
    session/order_server.cpp
    link/packet_stream.cpp link/carrier.cpp link/connection.cpp
    link/tunnel.cpp link/connector.cpp link/direct_link.cpp link/ucx_control.cpp
    link/ucx_memory.cpp tls/seal.cpp
    etcd/etcd_client.cpp etcd/etcd_quota.cpp etcd/etcd_register.cpp etcd/register_driver.cpp
    etcd/registration.cpp)
add_dependencies(cinnabar_rpc_objects cinnabar_etcd_proto_sources)
target_include_directories(cinnabar_rpc_objects SYSTEM PRIVATE ${CINNABAR_ASIO_DIR})
if(CINNABAR_WITH_UCX)
    target_sources(cinnabar_rpc_objects PRIVATE link/ucx_context.cpp link/ucx_library.cpp)
    target_include_directories(cinnabar_rpc_objects SYSTEM PRIVATE ${CINNABAR_UCX_DIR})
else()
    target_sources(cinnabar_rpc_objects PRIVATE link/ucx_absent.cpp)
endif()
set(objects $<TARGET_OBJECTS:cinnabar_rpc_objects> $<TARGET_OBJECTS:cinnabar_rpc_basics>
            $<TARGET_OBJECTS:cinnabar_rpc_proto> $<TARGET_OBJECTS:cinnabar_etcd_proto>
            $<TARGET_OBJECTS:cinnabar_rpc_core>)

# -lcinnabar_rpc is the library for C.
add_library(cinnabar_rpc STATIC grpc_absent.cpp ${objects})
add_library(cinnabar::rpc ALIAS cinnabar_rpc)
set_target_properties(cinnabar_rpc PROPERTIES EXPORT_NAME rpc OUTPUT_NAME cinnabar_rpcxx
                      POSITION_INDEPENDENT_CODE ON)
target_include_directories(cinnabar_rpc PRIVATE ${cinnabar_SOURCE_DIR}/engine
    PUBLIC $<BUILD_INTERFACE:${CMAKE_CURRENT_SOURCE_DIR}/include>)
target_include_directories(cinnabar_rpc SYSTEM PRIVATE ${CMAKE_CURRENT_BINARY_DIR}/generated)
target_link_libraries(cinnabar_rpc PUBLIC cinnabar::node
                      PRIVATE $<BUILD_INTERFACE:cinnabar_flags> PkgConfig::CINNABAR_RPC)
if(NOT CINNABAR_WITH_GRPC)
    return()
endif()

cinnabar_proto(cinnabar_ipc_proto ${cinnabar_SOURCE_DIR}/engine
    SERVICES ipc/peer.proto ipc/operator.proto)
add_dependencies(cinnabar_ipc_proto cinnabar_rpc_proto_sources cinnabar_etcd_proto_sources)
ipc_objects(cinnabar_grpc_objects
    grpc/calls.cpp grpc/credentials.cpp grpc/etcd_channel.cpp grpc/grpc_link.cpp
    grpc/grpc_session.cpp grpc/module.cpp grpc/status.cpp)
target_link_libraries(cinnabar_grpc_objects PRIVATE cinnabar_ipc_proto)
cinnabar_room(ipc
    SOURCES grpc/grpc.cpp grpc/linked.cpp grpc/operator.cpp ${objects}
            $<TARGET_OBJECTS:cinnabar_grpc_objects> $<TARGET_OBJECTS:cinnabar_ipc_proto>
    USES node
    LIBRARIES PkgConfig::GRPC)
# A program that also links cinnabar::rpc may take load_grpc() from there.
set_source_files_properties(grpc/linked.cpp PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
target_link_libraries(cinnabar_ipc INTERFACE PkgConfig::GRPC)  # Its public header names gRPC.
target_include_directories(cinnabar_ipc
    PUBLIC $<BUILD_INTERFACE:${CMAKE_CURRENT_SOURCE_DIR}/include>)
target_include_directories(cinnabar_ipc SYSTEM PRIVATE ${CMAKE_CURRENT_BINARY_DIR}/generated)
