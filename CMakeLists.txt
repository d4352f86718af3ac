# The whole of cinnabar: options, flags of our own code, and the folders.
cmake_minimum_required(VERSION 3.25)
project(cinnabar VERSION 0.7.0 LANGUAGES CXX
        DESCRIPTION "A transactional log engine on storage-class memory")

include(tools/cmake/processor.cmake)

# These parts are ON, OFF, or AUTO: built if their dependencies are found.
if(PROJECT_IS_TOP_LEVEL)
    set(wanted AUTO)
else()
    set(wanted OFF)
endif()
set(CINNABAR_BUILD_TESTS ${wanted} CACHE STRING "Build the tests")
set(CINNABAR_BUILD_BENCH ${wanted} CACHE STRING "Build the benchmarks")
set(CINNABAR_BUILD_TOOLS ${wanted} CACHE STRING "Build the command-line program")
set(CINNABAR_BUILD_BINDINGS ${wanted} CACHE STRING "Build the C ABI and libpmemlog's calls")
set(CINNABAR_WITH_PYTHON ${wanted} CACHE STRING "Build the Python package with the bindings")
set(CINNABAR_WITH_RPC ${wanted} CACHE STRING "Build calls that carry transactions")
set(CINNABAR_WITH_GRPC ${wanted} CACHE STRING "Build those calls, and add gRPC and etcd")
set(CINNABAR_WITH_UCX AUTO CACHE STRING "Build the shared-memory link between nodes")
set(CINNABAR_WITH_LIBPMEMOBJCPP AUTO CACHE STRING "Use libpmemobj++, and not libpmemobj's C API")

option(CINNABAR_BUILD_EXAMPLES "Build the examples" ${PROJECT_IS_TOP_LEVEL})
option(CINNABAR_WITH_ROCKSDB "Build the RocksDB plugin with the bindings, if RocksDB is found" ON)
option(CINNABAR_SHARED_LIBS "Make cinnabar::cinnabar shared libraries" ${BUILD_SHARED_LIBS})
option(CINNABAR_INSTALL "Generate the install rules" ${PROJECT_IS_TOP_LEVEL})
option(CINNABAR_PROGRAM_ALONE "Build the helpers of cinnabar_program only with `all`" OFF)
option(CINNABAR_WERROR "Treat warnings as errors" OFF)
set(CINNABAR_SANITIZE "" CACHE STRING "Value for -fsanitize=, for example address,undefined")
set(CINNABAR_LIBPMEMOBJCPP_DIR "" CACHE PATH
    "Folder that holds libpmemobj++/pool.hpp, where no package provides it")

if(PROJECT_IS_TOP_LEVEL AND NOT CMAKE_BUILD_TYPE AND NOT CMAKE_CONFIGURATION_TYPES)
    set(CMAKE_BUILD_TYPE RelWithDebInfo CACHE STRING "" FORCE)
endif()

# The files of a target are compiled as one unit, as in the tests and benchmarks. That shortens the
# build, and lets the compiler inline across files. A parent project's own targets are not affected.
if(NOT DEFINED CMAKE_UNITY_BUILD)
    set(CMAKE_UNITY_BUILD ON)
endif()
if(NOT DEFINED CMAKE_UNITY_BUILD_BATCH_SIZE)
    set(CMAKE_UNITY_BUILD_BATCH_SIZE 0)
endif()

include(GNUInstallDirs)
set(CMAKE_INSTALL_DEFAULT_COMPONENT_NAME dev)    # the others: runtime, tools, python, rocksdb
set(CMAKE_CXX_STANDARD 20)
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(CMAKE_CXX_EXTENSIONS OFF)
include(tools/cmake/dependencies.cmake)
if(PROJECT_IS_TOP_LEVEL)
    # g++ then collects its garbage from a heap of 1 GiB on, instead of 256 MiB.
    if(CMAKE_UNITY_BUILD AND CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
        set(rare_collection --param=ggc-min-heapsize=524288)
        add_compile_options($<$<COMPILE_LANGUAGE:CXX>:${rare_collection}>)
    endif()
    include(tools/cmake/ccache.cmake)
endif()

# Offsets have 64 bits on all supported processors. These macros would only rename the functions
# that the crash tester defines in place of the C library's.
add_compile_options(-U_FILE_OFFSET_BITS -U_TIME_BITS)
if(CINNABAR_SHARED_LIBS AND NOT DEFINED CMAKE_INSTALL_RPATH)
    file(RELATIVE_PATH to_libraries ${CMAKE_INSTALL_FULL_BINDIR} ${CMAKE_INSTALL_FULL_LIBDIR})
    # These serve the libraries, the plug-ins, the programs and the Python package.
    set(CMAKE_INSTALL_RPATH $ORIGIN $ORIGIN/.. $ORIGIN/${to_libraries} ${CMAKE_INSTALL_FULL_LIBDIR})
endif()

# Flags of our own code alone; consumers never inherit them.
add_library(cinnabar_flags INTERFACE)
target_compile_options(cinnabar_flags INTERFACE -Wall -Wextra -Wshadow -Wconversion
    $<$<BOOL:${CINNABAR_WERROR}>:-Werror>)
# For tests and examples that spend their time in the libraries. They compile in half the time.
add_library(cinnabar_unoptimised INTERFACE)
target_compile_options(cinnabar_unoptimised INTERFACE -O0 -U_FORTIFY_SOURCE)
if(CINNABAR_SANITIZE)
    add_compile_options(-fsanitize=${CINNABAR_SANITIZE} -fno-omit-frame-pointer
                        -fno-sanitize-recover=all)
    add_link_options(-fsanitize=${CINNABAR_SANITIZE})
endif()
if(CINNABAR_SANITIZE MATCHES address)   # With it, g++ takes the move of an empty list for a fault.
    add_compile_options($<$<CXX_COMPILER_ID:GNU>:-Wno-maybe-uninitialized>)
endif()
if(CINNABAR_SANITIZE MATCHES thread)    # It does not support the fences around Asio's handlers.
    add_compile_definitions(ASIO_DISABLE_FENCED_BLOCK)
endif()

add_custom_target(cinnabar_generated_sources)    # What tools/lint needs of a build.
add_subdirectory(engine)
if(NOT PROJECT_IS_TOP_LEVEL AND NOT CINNABAR_INSTALL)
    # Who embeds the engine builds the rooms that it links, and no simulator.
    set_property(DIRECTORY engine PROPERTY EXCLUDE_FROM_ALL ON)
    if(CINNABAR_SHARED_LIBS)    # The parent's installed programs need them.
        get_target_property(shared cinnabar_cinnabar INTERFACE_LINK_LIBRARIES)
        set_target_properties(${shared} PROPERTIES EXCLUDE_FROM_ALL OFF)
        install(TARGETS ${shared} LIBRARY COMPONENT runtime NAMELINK_SKIP)
    endif()
endif()
if(CINNABAR_BUILD_EXAMPLES OR CINNABAR_BUILD_TESTS)
    enable_language(C)
    set(CMAKE_C_STANDARD 11)
    set(CMAKE_C_EXTENSIONS OFF)
endif()
add_subdirectory(bindings)
if(CINNABAR_BUILD_TOOLS OR CINNABAR_BUILD_BENCH)
    add_subdirectory(bench)
endif()
if(CINNABAR_BUILD_TOOLS)
    add_subdirectory(tools)
endif()
if(CINNABAR_BUILD_TESTS)
    enable_testing()
    set_property(DIRECTORY PROPERTY TEST_INCLUDE_FILES ${PROJECT_SOURCE_DIR}/tests/time_limit.cmake)
    add_subdirectory(tests)
endif()
