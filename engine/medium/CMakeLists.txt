cinnabar_room(medium
    SOURCES busy_wait.cpp domain.cpp medium_info.cpp page_cache.cpp pmem_medium.cpp
            store_frame.cpp
    USES base seam format
    LIBRARIES PkgConfig::PMEM)
