# The benchmarks. All use cinnabar_bench_harness. cinnabar_bench_force is behind `cinnabar bench`,
# whose main() also starts their workers. libpmemlog, liburing and SQLite may be missing.
include(harness/page.cmake)
if(CINNABAR_SANITIZE)    # Instrumented code is very slow to optimise.
    add_compile_options(-O0 -U_FORTIFY_SOURCE)
endif()

add_library(cinnabar_bench_harness STATIC
    harness/child.cpp harness/clock.cpp harness/environment.cpp harness/layout.cpp harness/page.cpp
    harness/place.cpp harness/progress.cpp harness/results_file.cpp harness/run.cpp
    harness/statistics.cpp harness/stop.cpp harness/storage.cpp harness/table.cpp
    harness/throughput.cpp)
target_include_directories(cinnabar_bench_harness PUBLIC
    ${CMAKE_CURRENT_SOURCE_DIR} ${cinnabar_SOURCE_DIR}/engine ${CMAKE_CURRENT_BINARY_DIR}/generated)
target_compile_definitions(cinnabar_bench_harness PRIVATE
    CINNABAR_BENCH_VERSION="${PROJECT_VERSION}"
    CINNABAR_BENCH_BUILD_TYPE="$<IF:$<BOOL:$<CONFIG>>,$<CONFIG>,none>")
target_link_libraries(cinnabar_bench_harness
    PUBLIC cinnabar::log nlohmann_json::nlohmann_json PRIVATE cinnabar_flags Threads::Threads)

add_library(cinnabar_bench_force STATIC
    force/conductor.cpp force/dax_device.cpp force/findings.cpp force/json.cpp force/plan.cpp
    force/records.cpp force/table.cpp force/text.cpp force/worker_main.cpp
    rivals/direct.cpp rivals/file.cpp rivals/floor.cpp rivals/lane.cpp rivals/mapping.cpp
    rivals/msync.cpp rivals/floor_copies.cpp rivals/pmemobj_tx.cpp rivals/registry.cpp
    rivals/walk.cpp
    $<$<BOOL:${PMEMLOG_FOUND}>:rivals/pmemlog.cpp>
    $<$<BOOL:${URING_FOUND}>:rivals/uring.cpp>
    rivals/cinnabar.cpp recovery/run.cpp recovery/scan.cpp commit/run.cpp
    device/pace.cpp device/report.cpp device/run.cpp)
target_compile_definitions(cinnabar_bench_force PRIVATE
    CINNABAR_BENCH_PMEMLOG=$<BOOL:${PMEMLOG_FOUND}> CINNABAR_BENCH_URING=$<BOOL:${URING_FOUND}>)
target_link_libraries(cinnabar_bench_force
    PUBLIC cinnabar_bench_harness
    PRIVATE cinnabar_flags PkgConfig::PMEM PkgConfig::PMEMOBJ cinnabar::node
            $<$<TARGET_EXISTS:PkgConfig::PMEMLOG>:PkgConfig::PMEMLOG>
            $<$<TARGET_EXISTS:PkgConfig::URING>:PkgConfig::URING>)
if(CINNABAR_PROGRAM_ALONE)    # Outside the job pool of tools/try, this long unit starts early.
    set_property(TARGET cinnabar_bench_force PROPERTY JOB_POOL_COMPILE)
endif()

# It measures nothing, so it is not worth optimising.
add_library(cinnabar_bench_compare STATIC compare/compare.cpp compare/figures.cpp)
target_link_libraries(cinnabar_bench_compare PUBLIC cinnabar_bench_harness
                      PRIVATE cinnabar_flags cinnabar_unoptimised)

add_library(cinnabar_bench_memory STATIC memory/banks.cpp memory/memory_bench.cpp)
target_compile_definitions(cinnabar_bench_memory PRIVATE
    CINNABAR_BENCH_SQLITE=$<BOOL:${SQLITE_FOUND}>)
target_link_libraries(cinnabar_bench_memory PUBLIC cinnabar_bench_harness
    PRIVATE cinnabar_flags cinnabar::services PkgConfig::PMEMOBJ
            $<$<TARGET_EXISTS:PkgConfig::SQLITE>:PkgConfig::SQLITE>)

if(TARGET cinnabar_rpc)    # The program chooses between cinnabar::rpc and cinnabar::ipc.
    add_library(cinnabar_bench_transfers OBJECT
                nodes/rig.cpp transfer/floor.cpp transfer/nodes.cpp transfer/rows.cpp)
    target_include_directories(cinnabar_bench_transfers PRIVATE
        ${cinnabar_SOURCE_DIR}/engine/ipc/include)
    target_include_directories(cinnabar_bench_transfers SYSTEM PRIVATE ${CINNABAR_ASIO_DIR})
    target_link_libraries(cinnabar_bench_transfers
        PUBLIC cinnabar_bench_harness cinnabar::services PkgConfig::CINNABAR_RPC
        PRIVATE cinnabar_flags)
endif()
if(TARGET cinnabar_ipc)
    add_subdirectory(nodes)
endif()
if(TARGET cinnabar_postgres)
    add_subdirectory(postgres)
    if(TARGET cinnabar_rpc)
        add_subdirectory(smallbank)
    endif()
endif()
if(CINNABAR_BUILD_BENCH)
    add_subdirectory(micro)
    add_subdirectory(disk)
    add_subdirectory(raft)
    add_subdirectory(store)
    add_executable(cinnabar_service_bench service/main.cpp service/large.cpp service/beside.cpp
                   service/scaling.cpp)
    target_link_libraries(cinnabar_service_bench PRIVATE cinnabar_flags cinnabar::services
                          cinnabar_bench_harness)
    if(TARGET cinnabar_rpc)
        add_executable(cinnabar_transfer_bench transfer/counts.cpp transfer/main.cpp)
        target_link_libraries(cinnabar_transfer_bench PRIVATE cinnabar_flags cinnabar::rpc
                              cinnabar_bench_transfers)
        target_link_options(cinnabar_transfer_bench PRIVATE
                            LINKER:--wrap=pthread_mutex_lock,--wrap=pthread_rwlock_rdlock)
        set_source_files_properties(transfer/counts.cpp PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
        add_executable(cinnabar_overload_server nodes/overload_server.cpp)
        target_include_directories(cinnabar_overload_server SYSTEM PRIVATE ${CINNABAR_ASIO_DIR})
        target_link_libraries(cinnabar_overload_server PRIVATE cinnabar_flags cinnabar_unoptimised
                              cinnabar::rpc cinnabar::cinnabar)
    endif()
    add_executable(cinnabar_timed_calls release/timed_calls.cpp)
    target_link_libraries(cinnabar_timed_calls PRIVATE cinnabar_flags cinnabar::log)
    if(TARGET cinnabar_ipc)  # compare.py links it, so here it is only compiled.
        add_library(cinnabar_timed_commits OBJECT release/timed_commits.cpp)
        target_link_libraries(cinnabar_timed_commits PRIVATE cinnabar_flags cinnabar::ipc)
    endif()
endif()
if(CINNABAR_BUILD_BENCH AND TARGET cinnabar_python)
    add_library(cinnabar_bench_loops MODULE bindings/loops.cpp)
    target_link_libraries(cinnabar_bench_loops PRIVATE cinnabar::c cinnabar::log cinnabar_flags)
    # It calls C++ as a program does, and not as a library calls another.
    target_link_options(cinnabar_bench_loops PRIVATE LINKER:--exclude-libs,ALL)
endif()
