# The program behind the verbs that run or reach a node. `cinnabar` hands over to it.
add_library(cinnabar_kv_verb STATIC kv_text.cpp verb_kv.cpp)
target_link_libraries(cinnabar_kv_verb PRIVATE cinnabar_stored_rows cinnabar_tool cinnabar_flags)

add_library(cinnabar_node_verbs OBJECT
    config.cpp health_server.cpp journal.cpp main.cpp node_health.cpp service_manager.cpp
    txn_text.cpp verb_bench.cpp verb_serve.cpp verb_txn.cpp)
target_link_libraries(cinnabar_node_verbs
    PUBLIC cinnabar::metrics cinnabar_tool cinnabar_bench_harness PkgConfig::SERVE
           PkgConfig::CINNABAR_RPC cinnabar_kv_verb cinnabar_flags)
target_include_directories(cinnabar_node_verbs
    PUBLIC ${cinnabar_SOURCE_DIR}/engine ${cinnabar_SOURCE_DIR}/engine/ipc/include)
target_include_directories(cinnabar_node_verbs SYSTEM PRIVATE ${CINNABAR_ASIO_DIR})
if(TARGET cinnabar_bench_postgres)
    target_link_libraries(cinnabar_node_verbs PUBLIC cinnabar_bench_postgres)
    target_compile_definitions(cinnabar_node_verbs PRIVATE CINNABAR_BENCH_POSTGRES)
endif()

if(TARGET cinnabar_ipc)
    add_executable(cinnabar_node_program with_grpc.cpp)
    # A gRPC that logs through Abseil does not link the parts that redirect the log.
    pkg_check_modules(ABSEIL_LOG QUIET IMPORTED_TARGET absl_log_initialize absl_log_sink_registry)
    target_link_libraries(cinnabar_node_program
        PRIVATE cinnabar_node_verbs cinnabar_bench_nodes cinnabar::ipc
                $<TARGET_NAME_IF_EXISTS:PkgConfig::ABSEIL_LOG>)
    # Tests run this one too.
    add_executable(cinnabar_node_without_grpc EXCLUDE_FROM_ALL without_grpc.cpp)
    target_link_libraries(cinnabar_node_without_grpc PRIVATE cinnabar_node_verbs cinnabar::rpc)
else()
    add_executable(cinnabar_node_program without_grpc.cpp)
    target_link_libraries(cinnabar_node_program PRIVATE cinnabar_node_verbs cinnabar::rpc)
endif()
set_target_properties(cinnabar_node_program PROPERTIES
    OUTPUT_NAME cinnabar-node
    RUNTIME_OUTPUT_DIRECTORY $<TARGET_FILE_DIR:cinnabar_program>)
if(CINNABAR_INSTALL)
    install(TARGETS cinnabar_node_program RUNTIME COMPONENT tools)
endif()
