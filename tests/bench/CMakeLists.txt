# The benchmark's own tests. The executable has its own main: the benchmark starts it again as a
# worker.
cinnabar_tests_start(cinnabar_program ALL_OF bench)

if(TARGET cinnabar_bench_force)
    cinnabar_test(bench
        SOURCES main.cpp clock_test.cpp harness_test.cpp
                histogram_test.cpp layout_test.cpp pace_test.cpp plan_test.cpp progress_test.cpp
                records_test.cpp recovery_test.cpp results_file_test.cpp rivals_test.cpp
                run_test.cpp statistics_test.cpp summary_test.cpp throughput_test.cpp
                ../medium/instruction.cpp ../medium/single_step.cpp
        LIBRARIES cinnabar_bench_force log UNOPTIMISED)
endif()

if(TARGET cinnabar_program)
    add_test(NAME bench.compare
             COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/compare_test.py)
    set(variables "CINNABAR_PROGRAM=$<TARGET_FILE:cinnabar_program>"
                  "PYTHONPATH=${cinnabar_SOURCE_DIR}/tests/cli")
    set_tests_properties(bench.compare PROPERTIES TIMEOUT 300 ENVIRONMENT "${variables}")
endif()

if(TARGET cinnabar_rocksdb_bench)
    add_test(NAME bench.rocksdb COMMAND cinnabar_rocksdb_bench --benchmark_filter=writers:8
                                        ${CMAKE_CURRENT_BINARY_DIR})
    set_tests_properties(bench.rocksdb PROPERTIES LABELS unit TIMEOUT 120
                         PASS_REGULAR_EXPRESSION "writers:8.* ratio=[0-9]")
endif()

if(TARGET cinnabar_transfer_bench)    # A transfer makes fewer than 10 allocations.
    add_test(NAME bench.transfer COMMAND cinnabar_transfer_bench tcp-emulated-1 . 1)
    set_tests_properties(bench.transfer PROPERTIES TIMEOUT 300 PASS_REGULAR_EXPRESSION
                         "tcp-emulated-1 +[0-9.]+ +[0-9.]+ +[0-9.]+ +[0-9][.][0-9]+ ")
endif()

if(TARGET cinnabar_store_bench)
    cinnabar_test(bench_store
        SOURCES store_workload_test.cpp ${cinnabar_SOURCE_DIR}/bench/store/workload.cpp
        LIBRARIES cinnabar_bench_harness)
    add_test(NAME bench.store COMMAND ${Python3_EXECUTABLE} -B
             ${CMAKE_CURRENT_SOURCE_DIR}/store_test.py $<TARGET_FILE:cinnabar_store_bench>)
    set_tests_properties(bench.store PROPERTIES TIMEOUT 300
                         ENVIRONMENT PYTHONPATH=${cinnabar_SOURCE_DIR}/bench/figures)
endif()

if(TARGET cinnabar_program)    # It builds that program, which other tests must not be running.
    add_test(NAME bench.figures COMMAND ${Python3_EXECUTABLE} -B
             ${CMAKE_CURRENT_SOURCE_DIR}/figures_test.py ${CMAKE_BINARY_DIR})
    set_tests_properties(bench.figures PROPERTIES RUN_SERIAL ON TIMEOUT 300
                         ENVIRONMENT PYTHONPATH=${cinnabar_SOURCE_DIR}/bench/figures)
endif()

if(TARGET cinnabar::rpc)
    add_executable(cinnabar_budget budget_program.cpp)
    target_link_libraries(cinnabar_budget PRIVATE cinnabar_flags cinnabar::rpc cinnabar::services)
endif()
# Other builds have other counts.
find_program(CINNABAR_VALGRIND valgrind)
if(CINNABAR_VALGRIND AND TARGET cinnabar::rpc AND NOT CINNABAR_SANITIZE AND CMAKE_UNITY_BUILD
   AND CMAKE_BUILD_TYPE STREQUAL "RelWithDebInfo" AND CMAKE_CXX_COMPILER_ID STREQUAL "GNU"
   AND CINNABAR_PROCESSOR STREQUAL "x86_64")
    add_test(NAME bench.budget COMMAND ${Python3_EXECUTABLE} -B
             ${CMAKE_CURRENT_SOURCE_DIR}/budget_test.py $<TARGET_FILE:cinnabar_budget>)
    set_tests_properties(bench.budget PROPERTIES TIMEOUT 300)
endif()
