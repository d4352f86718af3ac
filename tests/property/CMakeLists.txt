cinnabar_test(property SOURCES log_model_test.cpp reserve_test.cpp salvage_test.cpp
                               read_path_test.cpp
              LIBRARIES trials rapidcheck TIMEOUT 1200)
target_compile_options(test_property PRIVATE -O1)    # It compiles faster, and searches fast enough.
