# The HTTP server for Prometheus. The library is built only where prometheus-cpp is installed.
if(NOT PROMETHEUS_FOUND)
    return()
endif()
cinnabar_room(metrics SOURCES metrics.cpp USES node raft LIBRARIES PkgConfig::PROMETHEUS)
target_include_directories(cinnabar_metrics
    PUBLIC $<BUILD_INTERFACE:${CMAKE_CURRENT_SOURCE_DIR}/include>)
