# Many real nodes in one simulated world.
cinnabar_room(cluster
    SOURCES campaign.cpp cluster.cpp disk.cpp ledger.cpp member.cpp message_network.cpp scale.cpp
            scale_devices.cpp scale_node.cpp scenario.cpp simulator.cpp truth.cpp world.cpp
    USES sim node)

# For who tests, or tells of it.
set_target_properties(cinnabar_cluster PROPERTIES EXCLUDE_FROM_ALL ON)

# The protocol with mutants. Its objects stand before its library, of which the linker then takes
# nothing.
get_target_property(sources cinnabar_commit SOURCES)
list(TRANSFORM sources PREPEND ../../commit/)
add_library(cinnabar_commit_mutants OBJECT EXCLUDE_FROM_ALL ${sources} commit_mutants.cpp)
add_library(cinnabar::commit_mutants ALIAS cinnabar_commit_mutants)
target_compile_definitions(cinnabar_commit_mutants PRIVATE CINNABAR_COMMIT_MUTANTS)
target_include_directories(cinnabar_commit_mutants PRIVATE ${cinnabar_SOURCE_DIR}/engine)
target_link_libraries(cinnabar_commit_mutants PUBLIC cinnabar_base PRIVATE cinnabar_flags)
# clang-tidy sees each file once, as it is shipped.
set_target_properties(cinnabar_commit_mutants PROPERTIES EXPORT_COMPILE_COMMANDS OFF)
