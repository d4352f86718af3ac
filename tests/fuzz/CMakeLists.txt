# libFuzzer targets. They are built and run only with clang and CINNABAR_SANITIZE=fuzzer-no-link,...
# Other builds declare them too, because clang-tidy needs their compile commands.
function(cinnabar_fuzzer NAME)
    cmake_parse_arguments(PARSE_ARGV 1 FUZZER "" "" "SOURCES;LIBRARIES")
    add_executable(fuzz_${NAME} EXCLUDE_FROM_ALL ${FUZZER_SOURCES})
    target_include_directories(fuzz_${NAME} PRIVATE ${cinnabar_SOURCE_DIR}/engine)
    target_link_libraries(fuzz_${NAME} PRIVATE ${FUZZER_LIBRARIES} cinnabar_flags)
    target_link_options(fuzz_${NAME} PRIVATE -fsanitize=fuzzer)
    if(CINNABAR_SANITIZE MATCHES fuzzer)
        add_dependencies(fuzzers fuzz_${NAME})
        add_test(NAME fuzz.${NAME}
                 COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/run $<TARGET_FILE:fuzz_${NAME}>)
    endif()
endfunction()

add_custom_target(fuzzers)
cinnabar_fuzzer(pool SOURCES pool.cpp LIBRARIES cinnabar::log)
cinnabar_fuzzer(node_records SOURCES node_records.cpp LIBRARIES cinnabar::node)
if(TARGET cinnabar_byte_log)
    cinnabar_fuzzer(pmemlog_import SOURCES pmemlog_import.cpp LIBRARIES cinnabar_byte_log)
endif()
if(TARGET cinnabar_ipc)
    # The rest of cinnabar::ipc would take minutes to compile.
    set(ipc ${cinnabar_SOURCE_DIR}/engine/ipc)
    cinnabar_fuzzer(rpc_tags SOURCES rpc_tags.cpp ${ipc}/relay/route.cpp ${ipc}/session/wire.cpp
                    LIBRARIES cinnabar::node cinnabar_ipc_proto)
endif()
