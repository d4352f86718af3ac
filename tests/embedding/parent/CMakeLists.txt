# A project that brings its own tl::expected, and fetches cinnabar.
cmake_minimum_required(VERSION 3.25)
project(parent LANGUAGES CXX)

find_file(EXPECTED tl/expected.hpp REQUIRED)
file(COPY ${EXPECTED} DESTINATION own/tl)
add_library(expected INTERFACE)
target_include_directories(expected SYSTEM INTERFACE ${CMAKE_BINARY_DIR}/own)
add_library(tl::expected ALIAS expected)

include(FetchContent)
FetchContent_Declare(cinnabar SOURCE_DIR ${CINNABAR})
FetchContent_MakeAvailable(cinnabar)

add_executable(consumer ${CINNABAR}/tests/packaging/consumer/main.cpp)
target_link_libraries(consumer PRIVATE cinnabar::cinnabar)
set_target_properties(consumer PROPERTIES INSTALL_RPATH $ORIGIN/../lib)
install(TARGETS consumer)

get_target_property(type cinnabar::log TYPE)
message(NOTICE "the log is a ${type}")
if(TARGET cinnabar::backup)
    message(NOTICE "backups are available")
endif()
