# The manual, completion, and Debian packages: `cpack` in the folder of a build.
if(Python3_FOUND)
    set(pages ${CMAKE_CURRENT_BINARY_DIR}/man1)
    add_custom_command(OUTPUT ${pages}/cinnabar.1.gz
        COMMAND Python3::Interpreter -B ${CMAKE_CURRENT_SOURCE_DIR}/manual.py
                $<TARGET_FILE_DIR:cinnabar_program> ${pages}
        DEPENDS manual.py cinnabar_program cinnabar_crash_program cinnabar_simulate_program
                $<TARGET_NAME_IF_EXISTS:cinnabar_node_program>)
    add_custom_target(cinnabar_manual ALL DEPENDS ${pages}/cinnabar.1.gz)
    install(DIRECTORY ${pages} TYPE MAN COMPONENT tools)
endif()
install(FILES completion.bash RENAME cinnabar COMPONENT tools
        DESTINATION ${CMAKE_INSTALL_DATADIR}/bash-completion/completions)
add_custom_target(cinnabar_pages ALL COMMAND ${CMAKE_COMMAND} -DSOURCE=${cinnabar_SOURCE_DIR}
    -DTO=${CMAKE_CURRENT_BINARY_DIR}/doc -P ${CMAKE_CURRENT_SOURCE_DIR}/pages.cmake)
install(DIRECTORY ${CMAKE_CURRENT_BINARY_DIR}/doc/ TYPE DOC COMPONENT tools USE_SOURCE_PERMISSIONS)
if(NOT PROJECT_IS_TOP_LEVEL OR NOT TARGET cinnabar_python)
    return()
endif()

# deb(COMPONENT NAME SECTION SUMMARY TEXT): libraries that it needs are found by dpkg-shlibdeps.
function(deb COMPONENT NAME SECTION SUMMARY TEXT)
    set(CPACK_DEBIAN_${COMPONENT}_PACKAGE_NAME ${NAME} PARENT_SCOPE)
    set(CPACK_DEBIAN_${COMPONENT}_PACKAGE_SECTION ${SECTION} PARENT_SCOPE)
    set(CPACK_DEBIAN_${COMPONENT}_DESCRIPTION "write-ahead log - ${SUMMARY}
A write-ahead log for persistent memory and disks, with two-phase commit and
a crash tester. On persistent memory a durable append costs one memory fence.

${TEXT}" PARENT_SCOPE)
endfunction()
deb(RUNTIME libcinnabar0 libs "C library" "The C ABI, and a library with the calls of libpmemlog.")
deb(DEV libcinnabar-dev libdevel "development files" "Headers and libraries for C and C++.")
deb(TOOLS cinnabar utils "command line" "Benchmarks, crash tests, and tools for pools and nodes.")
deb(PYTHON python3-cinnabar-log python "Python 3" "The package cinnabar_log.")
deb(RPC libcinnabar-rpc0 libs "C library for nodes" "The C ABI, with calls between nodes.")
deb(ROCKSDB libcinnabar-rocksdb0 libs "RocksDB plugin" "It keeps the WAL of RocksDB in a pool.")
deb(LIBRAFT libcinnabar-libraft0 libs "store for libraft" "It keeps the log of libraft in a pool.")

set(CPACK_DEBIAN_DEV_PACKAGE_DEPENDS "libcinnabar0 (= ${PROJECT_VERSION}), libexpected-dev, \
libpmem-dev, libpmemobj-dev, pkgconf | pkg-config")
set(CPACK_DEBIAN_DEV_PACKAGE_SUGGESTS "libgrpc++-dev, libpq-dev, libprotobuf-dev, \
libseccomp-dev, libssl-dev, prometheus-cpp-dev, protobuf-compiler-grpc, libcinnabar-rocksdb0, \
librocksdb-dev, libcinnabar-rpc0, libxxhash-dev, libzstd-dev, libcinnabar-libraft0, libraft-dev, \
libuv1-dev")
math(EXPR next "${CINNABAR_PYTHON_MINOR} + 1")
set(CPACK_DEBIAN_PYTHON_PACKAGE_DEPENDS
    "python3 (>= 3.${CINNABAR_PYTHON_MINOR}~), python3 (<< 3.${next})")
set(CPACK_DEBIAN_PYTHON_PACKAGE_SUGGESTS "cinnabar, libucx0, python3-matplotlib")
set(CPACK_DEBIAN_PYTHON_PACKAGE_CONTROL_EXTRA ${CMAKE_CURRENT_SOURCE_DIR}/prerm)
# CPack's own would name the private libpmemlog.so.1, too.
file(WRITE ${CMAKE_CURRENT_BINARY_DIR}/shlibs
     "libcinnabar 0 libcinnabar0 (>= ${PROJECT_VERSION})\n")
file(WRITE ${CMAKE_CURRENT_BINARY_DIR}/triggers "activate-noawait ldconfig\n")
set(CPACK_DEBIAN_RUNTIME_PACKAGE_CONTROL_EXTRA
    ${CMAKE_CURRENT_BINARY_DIR}/shlibs ${CMAKE_CURRENT_BINARY_DIR}/triggers)

set(CPACK_PACKAGE_CONTACT "the cinnabar authors <authors@cinnabar.invalid>" CACHE STRING
    "Who answers for the Debian packages")
set(CPACK_GENERATOR DEB)
set(CPACK_DEB_COMPONENT_INSTALL ON)
set(CPACK_COMPONENTS_ALL runtime dev tools python)
if(TARGET cinnabar_rocksdb)
    list(APPEND CPACK_COMPONENTS_ALL rocksdb)
    set(CPACK_DEBIAN_ROCKSDB_PACKAGE_RECOMMENDS cinnabar)
    file(WRITE ${CMAKE_CURRENT_BINARY_DIR}/rocksdb/shlibs
         "libcinnabar_rocksdb 0 libcinnabar-rocksdb0 (>= ${PROJECT_VERSION})\n")
    set(CPACK_DEBIAN_ROCKSDB_PACKAGE_CONTROL_EXTRA
        ${CMAKE_CURRENT_BINARY_DIR}/rocksdb/shlibs ${CMAKE_CURRENT_BINARY_DIR}/triggers)
endif()
if(TARGET cinnabar_libraft)
    list(APPEND CPACK_COMPONENTS_ALL libraft)
    file(WRITE ${CMAKE_CURRENT_BINARY_DIR}/libraft/shlibs
         "libcinnabar_libraft 0 libcinnabar-libraft0 (>= ${PROJECT_VERSION})\n")
    set(CPACK_DEBIAN_LIBRAFT_PACKAGE_CONTROL_EXTRA
        ${CMAKE_CURRENT_BINARY_DIR}/libraft/shlibs ${CMAKE_CURRENT_BINARY_DIR}/triggers)
endif()
if(TARGET cinnabar_c_rpc)
    list(APPEND CPACK_COMPONENTS_ALL rpc)
    set(CPACK_DEBIAN_RPC_PACKAGE_SUGGESTS libucx0)
    file(WRITE ${CMAKE_CURRENT_BINARY_DIR}/rpc/shlibs
         "libcinnabar_rpc 0 libcinnabar-rpc0 (>= ${PROJECT_VERSION})\n")
    set(CPACK_DEBIAN_RPC_PACKAGE_CONTROL_EXTRA
        ${CMAKE_CURRENT_BINARY_DIR}/rpc/shlibs ${CMAKE_CURRENT_BINARY_DIR}/triggers)
endif()
set(CPACK_PACKAGE_DESCRIPTION_SUMMARY "")
set(CPACK_DEBIAN_PACKAGE_SOURCE cinnabar)
set(CPACK_DEBIAN_FILE_NAME DEB-DEFAULT)
set(CPACK_DEBIAN_PACKAGE_SHLIBDEPS ON)
set(CPACK_DEBIAN_PACKAGE_CONTROL_STRICT_PERMISSION ON)
set(CPACK_STRIP_FILES ON)
set(CPACK_VERBATIM_VARIABLES ON)
set(CPACK_PRE_BUILD_SCRIPTS ${CMAKE_CURRENT_SOURCE_DIR}/for_debian.cmake)
set(CPACK_RESOURCE_FILE_LICENSE ${cinnabar_SOURCE_DIR}/LICENSE)
include(CPack)
