# tests/release/make_release also builds this folder against an earlier release.
add_executable(dax_faults main.cpp disk.cpp process.cpp rounds.cpp workload.cpp log_workloads.cpp
               node_workloads.cpp rules.cpp)
set_target_properties(dax_faults PROPERTIES OUTPUT_NAME faults)
target_compile_features(dax_faults PRIVATE cxx_std_20)
target_link_libraries(dax_faults PRIVATE cinnabar::backup cinnabar::cinnabar cinnabar_flags)
