# The benchmark's own tests. The executable has its own main: the benchmark starts it again as a
# worker.
if(TARGET cinnabar_bench_force)
    cinnabar_test(bench
        SOURCES main.cpp clock_test.cpp histogram_test.cpp plan_test.cpp progress_test.cpp
                records_test.cpp recovery_test.cpp results_file_test.cpp rivals_test.cpp
                run_test.cpp statistics_test.cpp summary_test.cpp throughput_test.cpp
        LIBRARIES cinnabar_bench_force log)
endif()
