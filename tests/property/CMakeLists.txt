find_package(rapidcheck REQUIRED)
cinnabar_test(property SOURCES log_model_test.cpp reserve_test.cpp salvage_test.cpp
              LIBRARIES trials rapidcheck TIMEOUT 300)
