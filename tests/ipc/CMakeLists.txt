# Nodes that call each other, in one process.
if(NOT TARGET cinnabar_rpc)
    return()
endif()
# These cases include the gRPC link if the build has it.
set(library rpc)
if(TARGET cinnabar_ipc)
    set(library ipc)
endif()
cinnabar_test(rpc SOURCES rpc/batches_test.cpp rpc/core_calls_test.cpp rpc/links_test.cpp
                          rpc/parallel_calls_test.cpp rpc/restore_test.cpp rpc/rpc_test.cpp
                          rpc/wire_test.cpp rpc/link_contract_test.cpp rpc/event_loop_test.cpp
                          rpc/ucx_test.cpp rpc/membership_test.cpp rpc/leading_loop_test.cpp
                          rpc/asio_test.cpp rpc/waiters_test.cpp rpc/connection_rules_test.cpp
                          rpc/asio_transactions_test.cpp rpc/readers_test.cpp
                          rpc/failed_calls_test.cpp rpc/visibility_test.cpp
                          rpc/continuity_test.cpp ../log/msync.cpp
              LIBRARIES ${library} services cinnabar_rpc_proto UNOPTIMISED)
target_include_directories(test_rpc PRIVATE .)
target_include_directories(test_rpc SYSTEM PRIVATE ${CINNABAR_ASIO_DIR})
target_compile_definitions(test_rpc PRIVATE CINNABAR_WITH_UCX=$<BOOL:${CINNABAR_WITH_UCX}>
                           CINNABAR_WITH_GRPC=$<TARGET_EXISTS:cinnabar_ipc>)
if(NOT CINNABAR_SANITIZE)    # A sanitizer has an allocator of its own.
    cinnabar_test(rpc_memory SOURCES rpc/memory_shortage_test.cpp
                  LIBRARIES rpc services UNOPTIMISED)
    target_include_directories(test_rpc_memory PRIVATE .)
endif()

if(NOT TARGET cinnabar_ipc)
    return()
endif()
cinnabar_proto(cinnabar_bank_proto ${CMAKE_CURRENT_SOURCE_DIR} bank.proto)
target_link_libraries(cinnabar_bank_proto PUBLIC cinnabar_unoptimised)

# The fuzz test needs reflection, which the engine's generated code lacks.
file(READ ${cinnabar_SOURCE_DIR}/engine/ipc/peer.proto text)
string(REGEX REPLACE "package [^;]*;\noption [^;]*;" "package cinnabar.reflected;" text "${text}")
file(CONFIGURE OUTPUT reflected.proto CONTENT "${text}" @ONLY)
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS
             ${cinnabar_SOURCE_DIR}/engine/ipc/peer.proto)
cinnabar_proto(cinnabar_reflected_proto ${CMAKE_CURRENT_BINARY_DIR} MESSAGES reflected.proto)
target_link_libraries(cinnabar_reflected_proto PUBLIC cinnabar_unoptimised)

# branches.hpp, and what it needs.
add_library(cinnabar_branches INTERFACE)
target_sources(cinnabar_branches INTERFACE $<TARGET_OBJECTS:cinnabar_bank_proto>)
target_link_libraries(cinnabar_branches INTERFACE cinnabar_bank_proto)
target_include_directories(cinnabar_branches INTERFACE
    ${CMAKE_CURRENT_SOURCE_DIR} ${cinnabar_SOURCE_DIR}/tests ${cinnabar_SOURCE_DIR}/tests/node
    ${cinnabar_SOURCE_DIR}/engine ${cinnabar_SOURCE_DIR}/engine/include)

cinnabar_test(ipc SOURCES calls_test.cpp clients_test.cpp fuzz_test.cpp handshake_test.cpp
                          peers_test.cpp relay_test.cpp settings_test.cpp trust_test.cpp
                          ways_test.cpp duplicate_id_test.cpp hand_over_test.cpp deadlock_test.cpp
                          grpc_failed_calls_test.cpp grpc_turns_test.cpp overload_test.cpp
              LIBRARIES ipc services cinnabar_branches cinnabar_ipc_proto cinnabar_reflected_proto
              UNOPTIMISED)

# The other cases use gRPC's own calls, speak to its port, or concern only the session core, which
# is the same on every link.
set(on_any_link
    Calls.WhatACallDid Calls.TheyGoOn Calls.ATransactionThatHasEnded Calls.ANodeWithTwoParents
    Calls.AServerThatRestarts Calls.AnAbortReaches Calls.EachOfMany Clients.EachHas
    Clients.ANodeThatDrains HandOver.The HandOver.ACoordinator HandOver.AClosing Peers.All
    Peers.AnAddress Relayed.WhoDoesNotAnswer Trust.WhoHas Trust.ANodeSpeaks Trust.AFile
    Trust.ARenewal Trust.OnlyTheExpected Trust.ARevoked Trust.CertificatesAreRenewed
    Ways.ACoordinatorThatCloses)
list(JOIN on_any_link "*:Ipc/" on_any_link)
cinnabar_test_on_other_links(ipc "Ipc/${on_any_link}*")

# These start Debian's etcd on loopback.
cinnabar_test(etcd SOURCES etcd_contract_test.cpp etcd_node_test.cpp
              LIBRARIES ipc cinnabar_branches cinnabar_ipc_proto UNOPTIMISED)
