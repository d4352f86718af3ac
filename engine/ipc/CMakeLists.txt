# Calls between nodes, over gRPC, the direct link and UCX.
if(NOT CINNABAR_WITH_GRPC)
    return()
endif()
cinnabar_proto(cinnabar_ipc_proto ${cinnabar_SOURCE_DIR}/engine
    ipc/peer.proto ipc/operator.proto ipc/etcd.proto)
cinnabar_room(ipc
    SOURCES connected.cpp headroom.cpp rpc_node.cpp
            direct/carrier.cpp direct/connection.cpp direct/direct_link.cpp
            direct/direct_orders.cpp direct/dispatcher.cpp
            etcd/etcd_client.cpp etcd/etcd_quota.cpp etcd/etcd_register.cpp
            etcd/register_driver.cpp etcd/registration.cpp
            grpc/calls.cpp grpc/grpc.cpp grpc/grpc_link.cpp grpc/grpc_session.cpp grpc/operator.cpp
            relay/relay.cpp relay/route.cpp relay/tunnel.cpp
            session/address.cpp session/address_book.cpp session/call_client.cpp
            session/call_parts.cpp session/call_server.cpp session/call_tags.cpp
            session/hand_overs.cpp session/orders.cpp session/outbox.cpp session/packet_stream.cpp
            session/peers.cpp session/session_calls.cpp session/ways.cpp session/wire.cpp
            tls/certificate_watcher.cpp tls/pem_files.cpp tls/seal.cpp tls/trust.cpp
            ucx/ucx_control.cpp
            $<TARGET_OBJECTS:cinnabar_ipc_proto>
    USES node
    LIBRARIES PkgConfig::GRPC)
if(CINNABAR_WITH_UCX)
    target_sources(cinnabar_ipc PRIVATE ucx/ucx_context.cpp ucx/ucx_library.cpp)
    target_include_directories(cinnabar_ipc SYSTEM PRIVATE ${CINNABAR_UCX_DIR})
else()
    target_sources(cinnabar_ipc PRIVATE ucx/ucx_absent.cpp)
endif()
# Its public header names gRPC, whose headers take longer to compile than all of the room.
target_link_libraries(cinnabar_ipc INTERFACE PkgConfig::GRPC)
set_target_properties(cinnabar_ipc PROPERTIES UNITY_BUILD_BATCH_SIZE 0)
target_include_directories(cinnabar_ipc
    PUBLIC $<BUILD_INTERFACE:${CMAKE_CURRENT_SOURCE_DIR}/include>)
target_include_directories(cinnabar_ipc SYSTEM PRIVATE ${CMAKE_CURRENT_BINARY_DIR}/generated
                                                       ${CINNABAR_ASIO_DIR})
