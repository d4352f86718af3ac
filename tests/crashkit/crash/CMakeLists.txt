# The kit for crash-testing one's own structures, on ones that are right and ones that are not.
cinnabar_tests_start(cinnabar_program)

cinnabar_test(kit SOURCES bad_input_test.cpp bad_recovery_test.cpp budget_test.cpp
                          cause_test.cpp interrupted_test.cpp json_test.cpp oracle_test.cpp
                          recovery_crash_test.cpp region_test.cpp report_test.cpp
                          token_sums_test.cpp unavailable_test.cpp violation_page_test.cpp
              LIBRARIES crash nlohmann_json::nlohmann_json LABELS crash UNOPTIMISED)

# A structure with plain stores, compiled with hooks.
if(TARGET cinnabar_crash_hooks)
    cinnabar_test(kit_hooked SOURCES hooked_test.cpp LIBRARIES crash_hooks LABELS crash)
    target_compile_options(test_kit_hooked PRIVATE -g)    # The test runs addr2line.
endif()

# Structures of others, under the interposer.
# Thousands of pools are opened there, each in a process of its own. What their images show they
# show without a sanitizer; and how the kit treats a file it sees from the others.
set(pools)
if(NOT CINNABAR_SANITIZE)
    set(pools node_test.cpp pmemobj_test.cpp pool_creation_test.cpp pool_file.cpp
              pool_itself_test.cpp pool_life_test.cpp pool_state.cpp pool_tables_test.cpp)
endif()
cinnabar_test(kit_foreign SOURCES file_recovery_crash_test.cpp file_report_test.cpp
                                  libpmem_test.cpp ${pools}
                                  $<$<TARGET_EXISTS:PkgConfig::PMEMLOG>:pmemlog_test.cpp>
              LIBRARIES crash_interposer node $<TARGET_NAME_IF_EXISTS:PkgConfig::PMEMLOG>
                        PkgConfig::PMEMOBJ PkgConfig::PMEM LABELS crash TIMEOUT 900 UNOPTIMISED
              FULL Node.What* Pmemobj.* PoolItself.*Cop* PoolLife.* PoolTables.AChangeMade*)

if(TARGET cinnabar_crash_hooks)
    cinnabar_test(kit_foreign_hooked SOURCES hooked_file_test.cpp
                  LIBRARIES crash_hooks crash_interposer PkgConfig::PMEM LABELS crash)
endif()

# `cinnabar crash run`, which preloads the interposer. (A sanitizer is not preloaded.)
if(TARGET cinnabar_program AND NOT CINNABAR_SANITIZE)
    add_executable(ledger ledger.cpp)
    add_executable(redo redo.cpp)
    foreach(program ledger redo)
        target_link_libraries(${program} PRIVATE PkgConfig::PMEM cinnabar_flags)
        # The tests expect no source lines, and a call site for each inlined use of a helper.
        target_compile_options(${program} PRIVATE -g0 -O2)
    endforeach()
    # The check runs thousands of times, and loading libraries would take most of that time.
    add_executable(ledger_light ledger.cpp)
    target_compile_definitions(ledger PRIVATE WITH_LIBPMEM=true)
    target_compile_definitions(ledger_light PRIVATE WITH_LIBPMEM=false)
    target_link_options(ledger_light PRIVATE -static-libstdc++ -static-libgcc LINKER:--as-needed)
    target_link_libraries(ledger_light PRIVATE PkgConfig::PMEM cinnabar_flags)
    add_executable(hash_map hash_map.cpp)
    target_link_libraries(hash_map PRIVATE PkgConfig::PMEMOBJ cinnabar_flags)
    target_compile_options(hash_map PRIVATE -g -O0)
    foreach(part crash_run crash_run_end crash_run_mapped crash_run_recovery)
        add_test(NAME kit.${part}
                 COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/${part}_test.py)
    endforeach()
    add_test(NAME kit.page
             COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/page_test.py)
    set(programs "CINNABAR_PROGRAM=$<TARGET_FILE:cinnabar_program>"
                 "PYTHONPATH=${cinnabar_SOURCE_DIR}/tests"
                 "LEDGER=$<TARGET_FILE:ledger>" "REDO=$<TARGET_FILE:redo>"
                 "HASH_MAP=$<TARGET_FILE:hash_map>")
    set_tests_properties(kit.crash_run kit.crash_run_end kit.crash_run_mapped kit.crash_run_recovery
                         kit.page PROPERTIES LABELS crash TIMEOUT 120 ENVIRONMENT "${programs}")
    set_tests_properties(kit.crash_run kit.crash_run_end kit.crash_run_recovery
                         PROPERTIES TIMEOUT 400 COST ${cost_long})
    set_property(TEST kit.crash_run_end APPEND PROPERTY LABELS full)
    set_tests_properties(kit.page PROPERTIES SKIP_RETURN_CODE 77)

    if(TARGET cinnabar_crash_directory)
        add_executable(job_counter job_counter.cpp)
        target_link_libraries(job_counter PRIVATE cinnabar_flags)
        list(APPEND programs "JOB_COUNTER=$<TARGET_FILE:job_counter>")
        set(verdicts ${Python3_EXECUTABLE} -B
            ${CMAKE_CURRENT_SOURCE_DIR}/crash_run_verdicts_test.py)
        add_test(NAME kit.verdicts COMMAND ${verdicts} Today)
        set_tests_properties(kit.verdicts PROPERTIES LABELS crash ENVIRONMENT "${programs}")
        # tests/release builds in the same folders.
        foreach(version 0.3.0 0.4.0)
            set(release ${cinnabar_BINARY_DIR}/tests/release/${version})
            add_test(NAME kit.build.${version}
                     COMMAND ${cinnabar_SOURCE_DIR}/tests/release/make_release ${version} ${release}
                             cinnabar_program cinnabar_crash_program)
            set_tests_properties(kit.build.${version} PROPERTIES LABELS full TIMEOUT 1800
                SKIP_RETURN_CODE 77 FIXTURES_SETUP kit_${version} RESOURCE_LOCK release_${version})
            add_test(NAME kit.verdicts.${version} COMMAND ${verdicts} Released)
            set_tests_properties(kit.verdicts.${version} PROPERTIES LABELS full TIMEOUT 600
                FIXTURES_REQUIRED kit_${version}
                ENVIRONMENT "${programs};RELEASED_BUILD=${release}/build")
        endforeach()
    endif()
endif()
