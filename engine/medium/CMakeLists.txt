cinnabar_room(medium
    SOURCES busy_wait.cpp domain.cpp file_writes.cpp medium_info.cpp page_cache.cpp persist.cpp
            pmem_medium.cpp store_frame.cpp
    USES base os seam format
    LIBRARIES PkgConfig::PMEM)
