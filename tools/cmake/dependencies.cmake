# Finds the dependencies, and decides which parts are built. Only PMDK and tl::expected are
# required. After this file, each option that was AUTO is true or false.
#
# Imported targets are global, because a static library passes its own libraries on to its users,
# also in a project that embeds this one.
set(CMAKE_FIND_PACKAGE_TARGETS_GLOBAL ON)
set(CINNABAR_LEFT_OUT "")

# cinnabar_part(WHAT [OPTION name] NEEDS variable package ...)
# A part needs each variable to be true; the Debian package after it provides that. Otherwise the
# part is listed as left out and its option becomes OFF, or it is an error if the option is ON.
function(cinnabar_part WHAT)
    cmake_parse_arguments(PARSE_ARGV 1 PART "" "OPTION" "NEEDS")
    set(missing "")
    while(PART_NEEDS)
        list(POP_FRONT PART_NEEDS variable package)
        if(NOT ${variable})
            string(APPEND missing " ${package}")
        endif()
    endwhile()
    if(NOT missing)
        return()
    endif()
    if(PART_OPTION)
        string(TOUPPER "${${PART_OPTION}}" value)
        if(NOT value STREQUAL "AUTO")
            message(FATAL_ERROR "${PART_OPTION}=${${PART_OPTION}} needs these Debian packages or "
                    "their equivalents:${missing}. Install them, or pass -D${PART_OPTION}=AUTO.")
        endif()
        set(${PART_OPTION} OFF PARENT_SCOPE)
    endif()
    set(CINNABAR_LEFT_OUT "${CINNABAR_LEFT_OUT}\n     ${WHAT}:${missing}" PARENT_SCOPE)
endfunction()

find_package(Threads REQUIRED)
find_package(PkgConfig REQUIRED)
find_package(tl-expected QUIET)
pkg_check_modules(PMEM QUIET IMPORTED_TARGET GLOBAL libpmem>=1.12)
pkg_check_modules(PMEMOBJ QUIET IMPORTED_TARGET GLOBAL libpmemobj>=1.12)
cinnabar_part("PMDK 1.12 or newer" NEEDS PMEM_FOUND libpmem-dev PMEMOBJ_FOUND libpmemobj-dev)
cinnabar_part("tl::expected" NEEDS tl-expected_FOUND libexpected-dev)
if(CINNABAR_LEFT_OUT)
    message(FATAL_ERROR "Install these Debian packages or their equivalents:${CINNABAR_LEFT_OUT}")
endif()

if(CINNABAR_WITH_LIBPMEMOBJCPP)
    if(NOT CINNABAR_LIBPMEMOBJCPP_DIR)
        pkg_check_modules(LIBPMEMOBJCPP QUIET libpmemobj++>=1.12)
        set(LIBPMEMOBJCPP_HEADERS "${LIBPMEMOBJCPP_INCLUDEDIR}")
    elseif(EXISTS "${CINNABAR_LIBPMEMOBJCPP_DIR}/libpmemobj++/pool.hpp")
        set(LIBPMEMOBJCPP_HEADERS "${CINNABAR_LIBPMEMOBJCPP_DIR}")
    else()
        message(FATAL_ERROR "CINNABAR_LIBPMEMOBJCPP_DIR=${CINNABAR_LIBPMEMOBJCPP_DIR} does not "
                            "hold libpmemobj++/pool.hpp")
    endif()
    cinnabar_part("libpmemobj++ (libpmemobj's C API writes the same pools instead)"
        OPTION CINNABAR_WITH_LIBPMEMOBJCPP NEEDS LIBPMEMOBJCPP_HEADERS libpmemobj-cpp-dev)
endif()

if(CINNABAR_WITH_GRPC)
    find_program(CINNABAR_PROTOC protoc)
    find_program(CINNABAR_GRPC_PLUGIN grpc_cpp_plugin)
    find_path(CINNABAR_ASIO_DIR asio/io_context.hpp)
    pkg_check_modules(GRPC QUIET IMPORTED_TARGET GLOBAL grpc++>=1.51 protobuf>=3.21 openssl>=3)
    cinnabar_part("transactions over gRPC" OPTION CINNABAR_WITH_GRPC
        NEEDS GRPC_FOUND "libgrpc++-dev libprotobuf-dev libssl-dev" CINNABAR_ASIO_DIR libasio-dev
              CINNABAR_PROTOC protobuf-compiler CINNABAR_GRPC_PLUGIN protobuf-compiler-grpc)
endif()
if(CINNABAR_WITH_GRPC AND CINNABAR_WITH_UCX)
    find_path(CINNABAR_UCX_DIR ucp/api/ucp.h)    # The library is loaded at run time.
    cinnabar_part("the UCX link" OPTION CINNABAR_WITH_UCX NEEDS CINNABAR_UCX_DIR libucx-dev)
endif()

if(NOT CMAKE_CROSSCOMPILING)
    pkg_check_modules(PROMETHEUS QUIET IMPORTED_TARGET GLOBAL prometheus-cpp-pull)
    pkg_check_modules(SECCOMP QUIET IMPORTED_TARGET GLOBAL libseccomp>=2.5)
    pkg_check_modules(LIBPQ QUIET IMPORTED_TARGET GLOBAL libpq>=14)
    pkg_check_modules(LIBROCKSDB QUIET rocksdb>=7.8)
    cinnabar_part("Prometheus metrics" NEEDS PROMETHEUS_FOUND prometheus-cpp-dev)
    cinnabar_part("crash tests of directories" NEEDS SECCOMP_FOUND libseccomp-dev)
    cinnabar_part("PostgreSQL as a participant" NEEDS LIBPQ_FOUND libpq-dev)
    cinnabar_part("the RocksDB plugin and baseline" NEEDS LIBROCKSDB_FOUND librocksdb-dev)
endif()

pkg_check_modules(CINNABAR_BACKUP QUIET IMPORTED_TARGET GLOBAL libzstd>=1.4 libxxhash>=0.8)
set(backup CINNABAR_BACKUP_FOUND "libzstd-dev libxxhash-dev")
cinnabar_part("continuous backup" NEEDS ${backup})

find_package(nlohmann_json 3.11 QUIET)
set(json nlohmann_json_FOUND nlohmann-json3-dev)
if(CINNABAR_BUILD_BINDINGS)
    cinnabar_part("the bindings" OPTION CINNABAR_BUILD_BINDINGS NEEDS ${json} ${backup})
endif()
if(CINNABAR_BUILD_BINDINGS AND CINNABAR_WITH_PYTHON)
    if(NOT Python_ROOT_DIR)    # The system's Python, unless Python_EXECUTABLE names another.
        set(Python_ROOT_DIR /usr)
    endif()
    find_package(Python 3.11 QUIET COMPONENTS Interpreter Development.Module)
    if(Python_FOUND)
        find_package(pybind11 2.10 QUIET CONFIG)
    endif()
    cinnabar_part("the Python package" OPTION CINNABAR_WITH_PYTHON
                  NEEDS Python_FOUND python3-dev pybind11_FOUND pybind11-dev)
endif()

if(CINNABAR_BUILD_TOOLS OR CINNABAR_BUILD_BENCH)
    pkg_check_modules(TBB QUIET IMPORTED_TARGET GLOBAL tbb>=2021.8)
endif()
if(CINNABAR_BUILD_TOOLS)
    find_package(CLI11 2.1 QUIET)
    cinnabar_part("the command line" OPTION CINNABAR_BUILD_TOOLS
                  NEEDS CLI11_FOUND libcli11-dev TBB_FOUND libtbb-dev ${json} ${backup})
endif()
if(CINNABAR_BUILD_TOOLS AND CINNABAR_WITH_GRPC)
    pkg_check_modules(SERVE QUIET IMPORTED_TARGET tomlplusplus spdlog prometheus-cpp-pull)
    cinnabar_part("`cinnabar serve` and `txn`"
                  NEEDS SERVE_FOUND "libtomlplusplus-dev libspdlog-dev prometheus-cpp-dev")
endif()
if(CINNABAR_BUILD_TOOLS OR CINNABAR_BUILD_TESTS)
    find_package(Python3 QUIET COMPONENTS Interpreter)
    cinnabar_part("man pages" NEEDS Python3_FOUND python3)
endif()

if(CINNABAR_BUILD_BENCH)
    find_package(benchmark QUIET)
    cinnabar_part("the benchmarks beside `cinnabar bench`" OPTION CINNABAR_BUILD_BENCH
                  NEEDS benchmark_FOUND libbenchmark-dev ${json})
endif()
if(CINNABAR_BUILD_BENCH AND NOT CMAKE_CROSSCOMPILING)
    cinnabar_part("the oneTBB baseline" NEEDS TBB_FOUND libtbb-dev)
endif()
if((CINNABAR_BUILD_BENCH OR CINNABAR_BUILD_TESTS) AND NOT CMAKE_CROSSCOMPILING)
    pkg_check_modules(LMDB QUIET IMPORTED_TARGET lmdb)
    cinnabar_part("the LMDB baseline" NEEDS LMDB_FOUND liblmdb-dev)
endif()
if(CINNABAR_BUILD_TOOLS OR CINNABAR_BUILD_BENCH OR CINNABAR_BUILD_TESTS)
    pkg_check_modules(PMEMLOG QUIET IMPORTED_TARGET GLOBAL libpmemlog)
    pkg_check_modules(URING QUIET IMPORTED_TARGET GLOBAL liburing>=2.0)
    pkg_check_modules(SQLITE QUIET IMPORTED_TARGET GLOBAL sqlite3)
    find_file(CINNABAR_CHART_JS chart.min.js PATHS /usr/share/javascript/chart.js NO_DEFAULT_PATH
              DOC "Chart.js 3 for the page of `cinnabar bench force --html`; OFF builds without it")
    cinnabar_part("the libpmemlog baseline" NEEDS PMEMLOG_FOUND libpmemlog-dev)
    cinnabar_part("the io_uring baseline" NEEDS URING_FOUND liburing-dev)
    cinnabar_part("the SQLite baseline" NEEDS SQLITE_FOUND libsqlite3-dev)
    cinnabar_part("`cinnabar bench force --html`" NEEDS CINNABAR_CHART_JS libjs-chart.js)
    if(PMEMLOG_FOUND)    # PMDK 1.13 deprecates all of it.
        target_compile_options(PkgConfig::PMEMLOG INTERFACE -Wno-deprecated-declarations)
    endif()
endif()

if(CINNABAR_BUILD_TESTS)
    find_package(GTest QUIET)
    find_package(rapidcheck QUIET)
    set(needs GTest_FOUND libgtest-dev rapidcheck_FOUND librapidcheck-dev ${json}
        ${backup})
    if(NOT CMAKE_CROSSCOMPILING)
        find_program(CINNABAR_SPIN spin)
        find_library(CINNABAR_LEVELDB leveldb)
        list(APPEND needs Python3_FOUND python3 CINNABAR_SPIN spin CINNABAR_LEVELDB libleveldb-dev
             LMDB_FOUND liblmdb-dev)
    endif()
    cinnabar_part("the tests" OPTION CINNABAR_BUILD_TESTS NEEDS ${needs})
endif()

if(CINNABAR_LEFT_OUT AND PROJECT_IS_TOP_LEVEL)
    message(NOTICE "-- Left out, with the Debian packages that are missing:${CINNABAR_LEFT_OUT}")
elseif(CINNABAR_LEFT_OUT)
    message(STATUS "Left out of cinnabar, with the missing Debian packages:${CINNABAR_LEFT_OUT}")
endif()
