# PostgreSQL as a participant, against real servers. Without a server program the tests are skipped.
cinnabar_tests_start(cinnabar_program)

file(GLOB server_folders /usr/lib/postgresql/*/bin)
find_program(CINNABAR_INITDB initdb HINTS ${server_folders})

set(sources fixture.cpp server.cpp commit_test.cpp failure_test.cpp recovery_test.cpp
            golden_test.cpp errors_test.cpp failover_test.cpp history_test.cpp pool_test.cpp)
set(libraries postgres services PkgConfig::LIBPQ)
set(definitions INITDB="${CINNABAR_INITDB}")
if(TARGET example_postgres_transfer)
    list(APPEND sources example_test.cpp)
    list(APPEND definitions EXAMPLE="bindings/examples/example_postgres_transfer")
endif()
cinnabar_test(postgres SOURCES ${sources} LIBRARIES ${libraries} TIMEOUT 900 UNOPTIMISED)
target_include_directories(test_postgres PRIVATE ${cinnabar_SOURCE_DIR}/bindings)
target_compile_definitions(test_postgres PRIVATE ${definitions})
if(TARGET example_postgres_transfer)
    add_dependencies(test_postgres example_postgres_transfer)
endif()

# These tests link the benchmark and gRPC.
set(sources fixture.cpp server.cpp)
if(TARGET cinnabar_bench_postgres)
    list(APPEND sources bench_test.cpp)
    list(APPEND libraries cinnabar_bench_postgres)
endif()
if(TARGET cinnabar_bank_proto)
    list(APPEND sources remote_test.cpp)
    list(APPEND libraries ipc cinnabar_branches)
endif()
if(TARGET cinnabar_node_program)
    list(APPEND definitions PROGRAM="tools/cli/cinnabar/cinnabar")
endif()
cinnabar_test(postgres_users SOURCES ${sources} LIBRARIES ${libraries} UNOPTIMISED)
target_compile_definitions(test_postgres_users PRIVATE ${definitions})

if(TARGET cinnabar_bench_postgres)
    add_executable(postgres_figures figures.cpp server.cpp)
    target_include_directories(postgres_figures PRIVATE ${cinnabar_SOURCE_DIR}/tests)
    target_compile_definitions(postgres_figures PRIVATE ${definitions})
    target_link_libraries(postgres_figures
        PRIVATE cinnabar_bench_postgres PkgConfig::LIBPQ cinnabar_flags)
endif()
if(TARGET cinnabar_bench_smallbank AND CINNABAR_INITDB)
    add_executable(smallbank smallbank.cpp server.cpp)
    target_include_directories(smallbank PRIVATE ${cinnabar_SOURCE_DIR}/tests)
    target_compile_definitions(smallbank PRIVATE ${definitions})
    target_link_libraries(smallbank PRIVATE cinnabar_bench_smallbank cinnabar_bench_transfers
                          PkgConfig::LIBPQ cinnabar_flags)
    add_test(NAME postgres.smallbank COMMAND smallbank --quick)    # It checks the balances.
endif()
