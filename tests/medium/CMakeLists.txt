cinnabar_test(medium
    SOURCES domain_test.cpp instruction.cpp instructions_test.cpp modelled_medium_test.cpp
            pmem_medium_test.cpp single_step.cpp store_frame_test.cpp
    LIBRARIES cinnabar::medium)
