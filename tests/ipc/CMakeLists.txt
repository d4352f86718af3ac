# Nodes that call each other, in one process.
if(NOT TARGET cinnabar_ipc)
    return()
endif()
cinnabar_proto(cinnabar_bank_proto ${CMAKE_CURRENT_SOURCE_DIR} bank.proto)
target_link_libraries(cinnabar_bank_proto PUBLIC cinnabar_unoptimised)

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
                          rpc_test.cpp parallel_calls_test.cpp restore_test.cpp
              LIBRARIES ipc services cinnabar_branches cinnabar_ipc_proto UNOPTIMISED)
target_compile_definitions(test_ipc PRIVATE CINNABAR_WITH_UCX=$<BOOL:${CINNABAR_WITH_UCX}>)

# The other cases use gRPC's own calls, or speak to its port.
set(on_any_link
    Calls.WhatACallDid Calls.TheyGoOn Calls.ATransactionThatHasEnded Calls.ANodeWithTwoParents
    Calls.AServerThatRestarts Calls.AnAbortReaches Calls.EachOfMany Clients.EachHas
    Clients.ANodeThatDrains DuplicateId. HandOver.The HandOver.ACoordinator HandOver.AClosing
    Peers.All Peers.AnAddress Relayed.WhoDoesNotAnswer Relayed.TheAddress Relayed.AVoter
    Relayed.ALaterLife Relayed.BothEnds Relayed.Nobody Relayed.TheRoute Trust.WhoHas
    Trust.ANodeSpeaks Trust.AFile Trust.ARenewal Trust.OnlyTheExpected Trust.ARevoked
    Trust.CertificatesAreRenewed Ways.)
list(JOIN on_any_link "*:Ipc/" on_any_link)
cinnabar_test_on_other_links(ipc "Ipc/${on_any_link}*")

# These start Debian's etcd on loopback.
cinnabar_test(etcd SOURCES etcd_contract_test.cpp etcd_node_test.cpp
              LIBRARIES ipc cinnabar_branches cinnabar_ipc_proto UNOPTIMISED)
