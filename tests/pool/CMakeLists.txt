# The tests of engine/pool.
cinnabar_test(pool
    SOURCES bus_error_test.cpp create_test.cpp damage_test.cpp lock_test.cpp medium_test.cpp
            open_test.cpp tables_test.cpp
    LIBRARIES cinnabar::pool PkgConfig::PMEMOBJ UNOPTIMISED)

# This program replaces flock and fstatfs, so it is separate.
cinnabar_test(pool_network_lock SOURCES network_lock_test.cpp LIBRARIES cinnabar::pool UNOPTIMISED)
# This one replaces pmemobj_open.
cinnabar_test(pool_device_checks SOURCES device_checks_test.cpp
              LIBRARIES cinnabar::pool PkgConfig::PMEMOBJ UNOPTIMISED)

# The build without libpmemobj++. Its object comes before the library, and so replaces the other.
if(CINNABAR_WITH_LIBPMEMOBJCPP AND NOT CMAKE_CROSSCOMPILING)
    add_library(pool_c_api OBJECT
                ${cinnabar_SOURCE_DIR}/engine/pool/pmemobj/object_pool_c_api.cpp)
    add_library(object_pool_calls OBJECT object_pool_calls.cpp)
    foreach(objects pool_c_api object_pool_calls)
        target_include_directories(${objects} PRIVATE ${cinnabar_SOURCE_DIR}/engine)
        target_link_libraries(${objects} PUBLIC cinnabar::pool PkgConfig::PMEMOBJ cinnabar_flags)
    endforeach()
    cinnabar_test(pool_c_api SOURCES create_test.cpp open_test.cpp tables_test.cpp
                  LIBRARIES pool_c_api UNOPTIMISED FULL "*/disk")

    add_executable(object_pool_cpp)
    add_executable(object_pool_c)
    target_link_libraries(object_pool_cpp PRIVATE object_pool_calls)
    target_link_libraries(object_pool_c PRIVATE object_pool_calls pool_c_api)
    add_test(NAME pool_c_api.same_bytes COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/same_bytes
             $<TARGET_FILE:object_pool_cpp> $<TARGET_FILE:object_pool_c>)
endif()
