# Calls between nodes, over gRPC.
if(NOT CINNABAR_WITH_GRPC)
    return()
endif()
cinnabar_proto(cinnabar_ipc_proto ${cinnabar_SOURCE_DIR}/engine
    ipc/peer.proto ipc/operator.proto ipc/etcd.proto)
cinnabar_room(ipc
    SOURCES calls.cpp certificate_watcher.cpp etcd_client.cpp
            etcd_quota.cpp etcd_register.cpp grpc.cpp
            hand_overs.cpp headroom.cpp operator.cpp orders.cpp peers.cpp pem_files.cpp
            register_driver.cpp registration.cpp relay.cpp route.cpp seal.cpp session.cpp trust.cpp
            tunnel.cpp ways.cpp wire.cpp
            $<TARGET_OBJECTS:cinnabar_ipc_proto>
    USES node
    LIBRARIES PkgConfig::GRPC)
# Its public header names gRPC, whose headers take longer to compile than all of the room.
target_link_libraries(cinnabar_ipc INTERFACE PkgConfig::GRPC)
set_target_properties(cinnabar_ipc PROPERTIES UNITY_BUILD_BATCH_SIZE 0)
target_include_directories(cinnabar_ipc
    PUBLIC $<BUILD_INTERFACE:${CMAKE_CURRENT_SOURCE_DIR}/include>)
target_include_directories(cinnabar_ipc SYSTEM PRIVATE ${CMAKE_CURRENT_BINARY_DIR}/generated)
