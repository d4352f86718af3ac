# cinnabar_proto(TARGET FOLDER FILE...): an object library of what protoc makes of each FILE, a path
# from FOLDER on, by which it is included ("ipc/peer.grpc.pb.h").
function(cinnabar_proto TARGET FOLDER)
    set(generated ${CMAKE_CURRENT_BINARY_DIR}/generated)
    set(files)
    foreach(proto IN LISTS ARGN)
        cmake_path(REMOVE_EXTENSION proto OUTPUT_VARIABLE name)
        list(APPEND files ${name}.pb.cc ${name}.pb.h ${name}.grpc.pb.cc ${name}.grpc.pb.h)
    endforeach()
    list(TRANSFORM files PREPEND ${generated}/)
    list(TRANSFORM ARGN PREPEND ${FOLDER}/ OUTPUT_VARIABLE protos)
    file(MAKE_DIRECTORY ${generated})
    add_custom_command(OUTPUT ${files}
        COMMAND ${CINNABAR_PROTOC} -I . --cpp_out=${generated} --grpc_out=${generated}
                --plugin=protoc-gen-grpc=${CINNABAR_GRPC_PLUGIN} ${ARGN}
        WORKING_DIRECTORY ${FOLDER} DEPENDS ${protos} VERBATIM)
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
    target_link_libraries(${TARGET} PUBLIC PkgConfig::GRPC)
endfunction()
