# cinnabar_proto(TARGET FOLDER [FILE...] [MESSAGES FILE...] [SERVICES FILE...]): an object library
# of what protoc makes of each FILE, a path from FOLDER on, by which it is included
# ("ipc/peer.grpc.pb.h"). A FILE before the keywords gives both its messages and its gRPC services.
function(cinnabar_proto TARGET FOLDER)
    cmake_parse_arguments(PARSE_ARGV 2 PROTO "" "" "MESSAGES;SERVICES")
    set(generated ${CMAKE_CURRENT_BINARY_DIR}/generated)
    file(MAKE_DIRECTORY ${generated})
    set(files)
    set(suffix_MESSAGES pb)
    set(suffix_SERVICES grpc.pb)
    set(options_MESSAGES --cpp_out=${generated})
    set(options_SERVICES --grpc_out=${generated} --plugin=protoc-gen-grpc=${CINNABAR_GRPC_PLUGIN})
    foreach(kind MESSAGES SERVICES)
        list(APPEND PROTO_${kind} ${PROTO_UNPARSED_ARGUMENTS})
        foreach(proto IN LISTS PROTO_${kind})
            cmake_path(REMOVE_EXTENSION proto OUTPUT_VARIABLE name)
            set(stem ${generated}/${name}.${suffix_${kind}})
            add_custom_command(OUTPUT ${stem}.cc ${stem}.h
                COMMAND ${CINNABAR_PROTOC} -I . ${options_${kind}} ${proto}
                WORKING_DIRECTORY ${FOLDER} DEPENDS ${FOLDER}/${proto} VERBATIM)
            list(APPEND files ${stem}.cc ${stem}.h)
        endforeach()
    endforeach()
    add_custom_target(${TARGET}_sources DEPENDS ${files})
    add_dependencies(cinnabar_generated_sources ${TARGET}_sources)
    # It is not compiled with the flags of our own code.
    add_library(${TARGET} OBJECT ${files})
    add_dependencies(${TARGET} ${TARGET}_sources)
    set_target_properties(${TARGET} PROPERTIES POSITION_INDEPENDENT_CODE ON)
    # The files of messages define the same static names. Those of services can be compiled as one.
    list(FILTER files EXCLUDE REGEX "[.]grpc[.]pb[.]")
    set_source_files_properties(${files} PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
    target_include_directories(${TARGET} SYSTEM PUBLIC ${generated})
    if(PROTO_SERVICES)
        target_link_libraries(${TARGET} PUBLIC PkgConfig::GRPC)
    else()
        target_link_libraries(${TARGET} PUBLIC PkgConfig::CINNABAR_RPC)
    endif()
endfunction()
