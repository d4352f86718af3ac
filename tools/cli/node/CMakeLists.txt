# The program behind the verbs that speak gRPC; it stands beside `cinnabar`, which hands over to it.
add_executable(cinnabar_node_program
    config.cpp main.cpp txn_text.cpp verb_bench.cpp verb_serve.cpp verb_txn.cpp)
set_target_properties(cinnabar_node_program PROPERTIES
    OUTPUT_NAME cinnabar-node
    RUNTIME_OUTPUT_DIRECTORY $<TARGET_FILE_DIR:cinnabar_program>)
target_link_libraries(cinnabar_node_program
    PRIVATE cinnabar_bench_nodes cinnabar::ipc cinnabar::metrics cinnabar_tool PkgConfig::SERVE
            cinnabar_flags)
target_include_directories(cinnabar_node_program PRIVATE ${cinnabar_SOURCE_DIR}/engine)
if(TARGET cinnabar_bench_postgres)
    target_link_libraries(cinnabar_node_program PRIVATE cinnabar_bench_postgres)
    target_compile_definitions(cinnabar_node_program PRIVATE CINNABAR_BENCH_POSTGRES)
endif()
if(CINNABAR_INSTALL)
    install(TARGETS cinnabar_node_program RUNTIME COMPONENT tools)
endif()
