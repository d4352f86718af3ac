# Many real nodes in a simulated world; and the same over a protocol that goes wrong.
cinnabar_test(cluster SOURCES scale_test.cpp simulation_test.cpp LIBRARIES cluster TIMEOUT 600)
if(NOT CINNABAR_SANITIZE)
    cinnabar_test(cluster_mutants SOURCES mutant_test.cpp short_mutant_test.cpp
                                          ../../commit/cluster.cpp
                  LIBRARIES commit_mutants cluster TIMEOUT 300
                  FULL */written_off_and_lied_to Mutant.NamedEarly)
endif()
