# KeyValueStore and its tree.
cinnabar_test(key_value SOURCES tree_test.cpp store_test.cpp model_test.cpp early_release_test.cpp
                                stored_form_test.cpp
              LIBRARIES services UNOPTIMISED)
target_link_options(test_key_value PRIVATE LINKER:--wrap=msync)
if(NOT CINNABAR_SANITIZE)
    cinnabar_test(key_value_memory SOURCES memory_test.cpp ../../log/failing_new.cpp
                  LIBRARIES services UNOPTIMISED)
endif()
