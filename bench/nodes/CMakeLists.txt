# The benchmark behind `cinnabar bench commit --processes`.
cinnabar_proto(cinnabar_bench_proto ${cinnabar_SOURCE_DIR}/bench nodes/stage.proto)
add_library(cinnabar_bench_nodes STATIC
    actor.cpp load.cpp load_report.cpp process.cpp report.cpp rig.cpp run.cpp)
target_link_libraries(cinnabar_bench_nodes
    PUBLIC cinnabar_bench_force
    PRIVATE cinnabar_bench_proto cinnabar::ipc cinnabar_flags)
