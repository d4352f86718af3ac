# Programs that are built on an installation.
cmake_minimum_required(VERSION 3.25)
project(consumer LANGUAGES CXX)
set(WANTED "" CACHE STRING "Version of cinnabar to ask for")

find_package(cinnabar ${WANTED} REQUIRED
             OPTIONAL_COMPONENTS backup rpc ipc metrics postgres crash_directory)
add_executable(consumer main.cpp)
target_link_libraries(consumer PRIVATE cinnabar::cinnabar)

if(TARGET cinnabar::backup)
    add_executable(backup_consumer backup.cpp)
    target_link_libraries(backup_consumer PRIVATE cinnabar::backup)
endif()

if(TARGET cinnabar::rpc)
    add_executable(rpc_consumer rpc.cpp)
    target_link_libraries(rpc_consumer PRIVATE cinnabar::rpc)
endif()

if(TARGET cinnabar::ipc)
    add_executable(calls_consumer calls.cpp)
    target_link_libraries(calls_consumer PRIVATE cinnabar::ipc)
endif()

if(TARGET cinnabar::metrics)
    add_executable(metrics_consumer metrics.cpp)
    target_link_libraries(metrics_consumer PRIVATE cinnabar::metrics)
endif()

if(TARGET cinnabar::postgres)
    add_executable(postgres_consumer postgres.cpp)
    target_link_libraries(postgres_consumer PRIVATE cinnabar::postgres)
endif()

if(TARGET cinnabar::crash_directory)
    add_executable(directory_consumer directory.cpp)
    target_link_libraries(directory_consumer PRIVATE cinnabar::crash_directory)
endif()

# A crash test, with libpmem's functions taken over.
add_executable(crash_consumer crash.cpp)
target_link_libraries(crash_consumer PRIVATE cinnabar::crash_interposer)

# One of a structure with plain stores, each of which is told.
if(TARGET cinnabar::crash_hooks)
    add_executable(hooked_consumer hooked.cpp)
    target_link_libraries(hooked_consumer PRIVATE cinnabar::crash_hooks)
endif()
