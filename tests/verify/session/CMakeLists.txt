# The cluster simulation with the real sessions, and the mutants of their core. The core's objects
# come before the library, from which the linker then does not take them.
if(NOT TARGET cinnabar_rpc)
    return()
endif()
get_target_property(core cinnabar_rpc_core SOURCES)
list(TRANSFORM core PREPEND ${cinnabar_SOURCE_DIR}/engine/ipc/)
add_library(session_mutants OBJECT ${core})
target_compile_definitions(session_mutants PUBLIC CINNABAR_SESSION_MUTANTS)
target_include_directories(session_mutants PRIVATE ${cinnabar_SOURCE_DIR}/engine)
target_link_libraries(session_mutants PRIVATE cinnabar::node cinnabar_flags cinnabar_rpc_proto)
set_target_properties(session_mutants PROPERTIES EXPORT_COMPILE_COMMANDS OFF)

cinnabar_test(session SOURCES continuity_test.cpp handshake_test.cpp session_network.cpp
                              simulated_link.cpp simulated_node.cpp simulation_test.cpp
                              reach_test.cpp strangers_test.cpp ../commit/reader_scenario.cpp
              LIBRARIES session_mutants cluster rpc cinnabar_rpc_proto)
