# The benchmarks. cinnabar_bench_force is the library behind `cinnabar bench`: the program links it
# and calls bench_worker_main or recovery_writer_main when it finds itself started as one of these.
# libpmemlog, liburing and SQLite are rivals that may be missing.
include(force/page.cmake)

add_library(cinnabar_bench_force STATIC
    force/clock.cpp force/conductor.cpp force/environment.cpp force/json.cpp force/place.cpp
    force/plan.cpp force/progress.cpp force/records.cpp force/results_file.cpp
    force/statistics.cpp force/stop.cpp force/table.cpp force/throughput.cpp force/wire.cpp
    force/worker_main.cpp force/worker_process.cpp
    force/caveats.cpp force/device.cpp force/findings.cpp force/html.cpp force/summary.cpp
    force/text.cpp
    rivals/direct.cpp rivals/file.cpp rivals/floor.cpp rivals/lane.cpp rivals/mapping.cpp
    rivals/msync.cpp rivals/floor_copies.cpp rivals/pmemobj_tx.cpp rivals/registry.cpp
    rivals/walk.cpp
    $<$<BOOL:${PMEMLOG_FOUND}>:rivals/pmemlog.cpp>
    $<$<BOOL:${URING_FOUND}>:rivals/uring.cpp>
    $<$<TARGET_EXISTS:cinnabar_log>:rivals/cinnabar.cpp>
    recovery/report.cpp recovery/run.cpp recovery/writer.cpp
    commit/report.cpp commit/run.cpp)
target_include_directories(cinnabar_bench_force
    PUBLIC ${CMAKE_CURRENT_SOURCE_DIR}
    PRIVATE ${cinnabar_SOURCE_DIR}/engine ${CMAKE_CURRENT_BINARY_DIR}/generated)
target_compile_definitions(cinnabar_bench_force PRIVATE
    CINNABAR_BENCH_PMEMLOG=$<BOOL:${PMEMLOG_FOUND}>
    CINNABAR_BENCH_URING=$<BOOL:${URING_FOUND}>
    CINNABAR_BENCH_LOG=$<TARGET_EXISTS:cinnabar_log>
    CINNABAR_BENCH_VERSION="${PROJECT_VERSION}"
    CINNABAR_BENCH_BUILD_TYPE="$<IF:$<BOOL:$<CONFIG>>,$<CONFIG>,none>")
target_link_libraries(cinnabar_bench_force
    PUBLIC cinnabar::base nlohmann_json::nlohmann_json
    PRIVATE cinnabar_flags PkgConfig::PMEM PkgConfig::PMEMOBJ Threads::Threads
            $<$<TARGET_EXISTS:cinnabar_log>:cinnabar::log> cinnabar::node
            $<$<TARGET_EXISTS:PkgConfig::PMEMLOG>:PkgConfig::PMEMLOG>
            $<$<TARGET_EXISTS:PkgConfig::URING>:PkgConfig::URING>)

add_library(cinnabar_bench_memory STATIC memory/banks.cpp memory/memory_bench.cpp)
target_include_directories(cinnabar_bench_memory PRIVATE ${cinnabar_SOURCE_DIR}/engine)
target_compile_definitions(cinnabar_bench_memory PRIVATE
    CINNABAR_BENCH_SQLITE=$<BOOL:${SQLITE_FOUND}>)
target_link_libraries(cinnabar_bench_memory PUBLIC cinnabar_bench_force
    PRIVATE cinnabar_flags cinnabar::services PkgConfig::PMEMOBJ
            $<$<TARGET_EXISTS:PkgConfig::SQLITE>:PkgConfig::SQLITE>)

if(TARGET cinnabar_rpc)    # The program chooses between cinnabar::rpc and cinnabar::ipc.
    add_library(cinnabar_bench_transfers OBJECT
                transfer/floor.cpp transfer/nodes.cpp transfer/rows.cpp)
    target_include_directories(cinnabar_bench_transfers PUBLIC ${CMAKE_CURRENT_SOURCE_DIR}
        PRIVATE ${cinnabar_SOURCE_DIR}/engine ${cinnabar_SOURCE_DIR}/engine/ipc/include
                ${cinnabar_SOURCE_DIR}/bindings/examples)
    target_include_directories(cinnabar_bench_transfers SYSTEM PRIVATE ${CINNABAR_ASIO_DIR})
    target_link_libraries(cinnabar_bench_transfers
        PUBLIC cinnabar::services PkgConfig::CINNABAR_RPC PRIVATE cinnabar_flags)
endif()
if(TARGET cinnabar_ipc)
    add_subdirectory(nodes)
endif()
if(TARGET cinnabar_postgres)
    add_subdirectory(postgres)
endif()
if(CINNABAR_BUILD_BENCH AND EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/micro/CMakeLists.txt)
    add_subdirectory(micro)
endif()
if(CINNABAR_BUILD_BENCH)
    add_subdirectory(disk)
    add_subdirectory(store)
    add_executable(cinnabar_service_bench service/main.cpp service/large.cpp service/beside.cpp
                   service/scaling.cpp force/statistics.cpp)
    target_include_directories(cinnabar_service_bench PRIVATE ${CMAKE_CURRENT_SOURCE_DIR})
    target_link_libraries(cinnabar_service_bench PRIVATE cinnabar_flags cinnabar::services
                          Threads::Threads)
    if(TARGET cinnabar_rpc)
        add_executable(cinnabar_transfer_bench transfer/counts.cpp transfer/main.cpp
                       force/statistics.cpp)
        target_include_directories(cinnabar_transfer_bench PRIVATE ${cinnabar_SOURCE_DIR}/engine)
        target_link_libraries(cinnabar_transfer_bench PRIVATE cinnabar_flags cinnabar::rpc
                              cinnabar_bench_transfers)
        target_link_options(cinnabar_transfer_bench PRIVATE
                            LINKER:--wrap=pthread_mutex_lock,--wrap=pthread_rwlock_rdlock)
        set_source_files_properties(transfer/counts.cpp PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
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
