# The benchmark behind `cinnabar bench commit --processes`.
cinnabar_proto(cinnabar_bench_proto ${cinnabar_SOURCE_DIR}/bench nodes/stage.proto)
add_library(cinnabar_bench_nodes STATIC actor.cpp links.cpp load.cpp run.cpp scratch_keys.cpp
            workloads.cpp)
target_link_libraries(cinnabar_bench_nodes
    PUBLIC cinnabar_bench_harness
    PRIVATE cinnabar_bench_proto cinnabar_bench_transfers cinnabar::ipc cinnabar_flags)
# The bare compare-and-set uses the node's own etcd client.
target_include_directories(cinnabar_bench_nodes SYSTEM
    PRIVATE $<TARGET_PROPERTY:cinnabar_ipc_proto,INTERFACE_INCLUDE_DIRECTORIES>)
