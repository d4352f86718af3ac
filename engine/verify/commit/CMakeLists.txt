# Many real nodes in one simulated world.
cinnabar_room(cluster
    SOURCES campaign.cpp cluster.cpp disk.cpp ledger.cpp member.cpp message_network.cpp scale.cpp
            scale_devices.cpp scale_node.cpp scenario.cpp simulator.cpp truth.cpp world.cpp
    USES sim node)

# For who tests, or tells of it.
set_target_properties(cinnabar_cluster PROPERTIES EXCLUDE_FROM_ALL ON)

# The protocol and the node, compiled again with their mutants. These objects precede the libraries
# of both modules, so the linker takes nothing from those.
add_library(cinnabar_commit_mutants OBJECT EXCLUDE_FROM_ALL commit_mutants.cpp)
foreach(module commit node)
    get_target_property(sources cinnabar_${module} SOURCES)
    list(TRANSFORM sources PREPEND ${cinnabar_SOURCE_DIR}/engine/${module}/)
    target_sources(cinnabar_commit_mutants PRIVATE ${sources})
    set_source_files_properties(${sources} PROPERTIES UNITY_GROUP ${module})
endforeach()
set_target_properties(cinnabar_commit_mutants PROPERTIES UNITY_BUILD_MODE GROUP)
add_library(cinnabar::commit_mutants ALIAS cinnabar_commit_mutants)
target_compile_definitions(cinnabar_commit_mutants PRIVATE CINNABAR_COMMIT_MUTANTS)
target_include_directories(cinnabar_commit_mutants PRIVATE ${cinnabar_SOURCE_DIR}/engine)
target_link_libraries(cinnabar_commit_mutants PUBLIC cinnabar_node PRIVATE cinnabar_flags)
# clang-tidy sees each file once, as it is shipped.
set_target_properties(cinnabar_commit_mutants PROPERTIES EXPORT_COMPILE_COMMANDS OFF)
