# For those whom libpmemlog has left: its files are read, and its calls answered.
add_library(cinnabar_byte_log STATIC byte_log.cpp old_pool.cpp prepared_file.cpp)
set_target_properties(cinnabar_byte_log PROPERTIES POSITION_INDEPENDENT_CODE ON)
target_include_directories(cinnabar_byte_log PUBLIC .. PRIVATE ${cinnabar_SOURCE_DIR}/engine)
target_link_libraries(cinnabar_byte_log PUBLIC cinnabar::log PRIVATE cinnabar_flags)
if(NOT CINNABAR_BUILD_BINDINGS)
    return()
endif()

add_library(cinnabar_pmemlog SHARED shim.cpp)
set_target_properties(cinnabar_pmemlog PROPERTIES OUTPUT_NAME pmemlog SOVERSION 1)
target_include_directories(cinnabar_pmemlog PRIVATE ${cinnabar_SOURCE_DIR}/engine)
target_link_libraries(cinnabar_pmemlog PRIVATE cinnabar_byte_log cinnabar_handles cinnabar_flags)
cinnabar_shows(cinnabar_pmemlog pmemlog.map)
if(CINNABAR_INSTALL)
    # In a folder of its own: it takes the real one's place only for who asks.
    install(TARGETS cinnabar_pmemlog LIBRARY DESTINATION ${CMAKE_INSTALL_LIBDIR}/cinnabar
            COMPONENT runtime NAMELINK_COMPONENT dev)
    cinnabar_pc(cinnabar-pmemlog DESCRIPTION "The calls of libpmemlog, on cinnabar"
                LIBS \${libdir}/cinnabar/libpmemlog.so -Wl,-rpath,\${libdir}/cinnabar)
endif()
