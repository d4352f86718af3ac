# A seeded mix of the log's mechanisms on real file systems that fail. It mounts file systems.
if(NOT CMAKE_CROSSCOMPILING)
    cinnabar_test(disk_faults
        SOURCES child.cpp ledger.cpp mixed_test.cpp plan.cpp verify.cpp workload.cpp
        LIBRARIES log TIMEOUT 1200 UNOPTIMISED)
endif()
