# The C ABI, from programs in C11; and with pytest its symbols, the Python package, and the calls of
# libpmemlog beside the real ones. PostgreSQL and RocksDB have folders of their own.
cinnabar_tests_start(cinnabar_program cinnabar_bench_loops ALL_OF bindings)

if(TARGET cinnabar_rocksdb)
    add_subdirectory(rocksdb)
endif()
if(TARGET cinnabar_postgres)
    add_subdirectory(postgres)
endif()
if(TARGET cinnabar_pmemlog)
    cinnabar_test(bindings_failing_disk
                  SOURCES failing_disk_test.cpp $<TARGET_OBJECTS:cinnabar_pmemlog>
                  LIBRARIES cinnabar_byte_log cinnabar_handles cinnabar_wal_pool UNOPTIMISED)
    target_link_options(test_bindings_failing_disk PRIVATE LINKER:--wrap=fsync)
endif()
if(NOT TARGET cinnabar_c)
    return()
endif()

function(add_bindings_test NAME)
    add_test(NAME bindings.${NAME} COMMAND ${ARGN})
    set_tests_properties(bindings.${NAME} PROPERTIES LABELS bindings TIMEOUT 400
                         SKIP_RETURN_CODE 77)
endfunction()

set(names backup crash key_value log memory misuse node raft state waits)
if(TARGET cinnabar_c_rpc)
    set(of_rpc early_vote$<SEMICOLON>event_loop$<SEMICOLON>rpc)
    list(APPEND names early_vote event_loop rpc)
endif()
foreach(name IN LISTS names)
    add_executable(test_c_${name} c/${name}_test.c)
    target_compile_options(test_c_${name} PRIVATE -Wpedantic)
    target_link_libraries(test_c_${name} PRIVATE cinnabar_flags Threads::Threads
                          $<IF:$<IN_LIST:${name},${of_rpc}>,cinnabar::c_rpc,cinnabar::c>)
    if(CINNABAR_SANITIZE)    # which has to find the functions that throw
        set_target_properties(test_c_${name} PROPERTIES LINKER_LANGUAGE CXX)
    endif()
    add_bindings_test(c.${name} ${CMAKE_CURRENT_SOURCE_DIR}/in_folder $<TARGET_FILE:test_c_${name}>)
endforeach()
if(CINNABAR_SANITIZE)
    return()
endif()
target_compile_options(cinnabar_c_static PRIVATE -g)    # abidiff reads the types from it.
add_bindings_test(c.abi ${CMAKE_CURRENT_SOURCE_DIR}/c/abi $<TARGET_FILE:cinnabar_c>)
if(NOT TARGET cinnabar_python)
    return()
endif()

set(files c/symbols python/backup python/crash python/key_value python/log python/memory
          python/mirror python/node)
if(CINNABAR_BUILD_EXAMPLES)
    list(APPEND files python/await python/callbacks python/retry python/signals python/state)
endif()
if(TARGET cinnabar_python_plugin AND CINNABAR_BUILD_EXAMPLES)
    list(APPEND files python/contention python/early_vote python/event_loop python/hardened
                      python/hidden_deadlock python/key_value_rpc python/leading python/overload
                      python/rpc python/safe_defaults python/slow_caller python/worker)
    if(TARGET cinnabar_postgres AND CINNABAR_INITDB)
        list(APPEND files python/postgres)
    endif()
endif()
if(TARGET cinnabar_crash_directory AND NOT CINNABAR_SANITIZE)
    list(APPEND files python/crash_directory)
endif()
if(TARGET cinnabar_program AND TARGET PkgConfig::PMEMLOG)
    add_executable(pmemlog_user pmemlog/user.c)
    target_link_libraries(pmemlog_user PRIVATE PkgConfig::PMEMLOG cinnabar_flags)
    add_library(dying_msync MODULE pmemlog/dying_msync.c)
    list(APPEND files pmemlog/pmemlog)
    if(CINNABAR_BUILD_EXAMPLES AND CINNABAR_BUILD_BENCH)
        list(APPEND files python/docs)
    endif()
endif()
foreach(file IN LISTS files)
    string(REPLACE / . name ${file})
    add_bindings_test(${name} ${CMAKE_COMMAND} -E env CINNABAR_BUILD=${cinnabar_BINARY_DIR}
        PYTHONPATH=${cinnabar_BINARY_DIR}/bindings/python PYTHONDONTWRITEBYTECODE=1
        CINNABAR_LINKS=tcp$<$<BOOL:${CINNABAR_WITH_UCX}>:,ucx> CINNABAR_INITDB=${CINNABAR_INITDB}
        --modify PATH=path_list_prepend:${cinnabar_BINARY_DIR}/tools/cli/cinnabar
        ${CINNABAR_PYTHON} -X dev -m pytest -q --tb=short -p no:cacheprovider
        -W error::pytest.PytestUnraisableExceptionWarning --confcutdir=${CMAKE_CURRENT_SOURCE_DIR}
        ${CMAKE_CURRENT_SOURCE_DIR}/${file}_test.py)
endforeach()
# Its server must write 400 MiB of replies before it drops the stopped caller, which takes 5 s.
if(TEST bindings.python.slow_caller)
    set_tests_properties(bindings.python.slow_caller PROPERTIES RUN_SERIAL ON)
endif()
