# Many real nodes in a simulated world; and the same over a protocol that goes wrong.
add_library(store_simulation OBJECT reader_scenario.cpp store_history.cpp store_scenario.cpp
                                    store_workload.cpp)
target_include_directories(store_simulation PRIVATE ${cinnabar_SOURCE_DIR}/engine)
target_link_libraries(store_simulation PRIVATE cinnabar::cluster cinnabar::services cinnabar_flags)

cinnabar_test(cluster SOURCES reader_simulation_test.cpp scale_test.cpp simulation_test.cpp
                              store_simulation_test.cpp visibility_simulation_test.cpp
              LIBRARIES store_simulation cluster services TIMEOUT 1200)
if(NOT CINNABAR_SANITIZE)
    # KeyValueStore and what it builds on, compiled again with its mutants.
    get_target_property(store cinnabar_services SOURCES)
    list(FILTER store INCLUDE REGEX "^(key_value|locks|state)/")
    list(TRANSFORM store PREPEND ${cinnabar_SOURCE_DIR}/engine/services/)
    add_library(store_mutants OBJECT ${store})
    target_compile_definitions(store_mutants PRIVATE CINNABAR_COMMIT_MUTANTS)
    target_include_directories(store_mutants PRIVATE ${cinnabar_SOURCE_DIR}/engine)
    target_link_libraries(store_mutants PRIVATE cinnabar::node cinnabar_flags)
    set_target_properties(store_mutants PROPERTIES EXPORT_COMPILE_COMMANDS OFF)

    cinnabar_test(cluster_mutants SOURCES mutant_test.cpp reader_mutant_test.cpp
                                          short_mutant_test.cpp
                                          store_mutant_test.cpp visibility_mutant_test.cpp
                                          ../../commit/cluster.cpp
                  LIBRARIES commit_mutants store_mutants store_simulation cluster TIMEOUT 300
                  FULL */written_off_and_lied_to Mutant.NamedEarly)
endif()
