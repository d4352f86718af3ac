# A raft_io for libraft on the Raft log store. It is built only where libraft is installed.
if(NOT TARGET PkgConfig::LIBRAFT)
    return()
endif()

add_library(cinnabar_libraft SHARED
    driver.cpp folder.cpp health.cpp raft_io.cpp scheduler.cpp storage.cpp values.cpp
    write_queue.cpp writer_thread.cpp)
add_library(cinnabar::libraft ALIAS cinnabar_libraft)
set_target_properties(cinnabar_libraft PROPERTIES EXPORT_NAME libraft
                      VERSION ${PROJECT_VERSION} SOVERSION 0)
target_include_directories(cinnabar_libraft
    PUBLIC $<BUILD_INTERFACE:${CMAKE_CURRENT_SOURCE_DIR}/include>
    PRIVATE ${cinnabar_SOURCE_DIR}/engine)
target_include_directories(cinnabar_libraft SYSTEM PUBLIC ${LIBRAFT_INCLUDE_DIRS})
target_link_libraries(cinnabar_libraft PUBLIC ${LIBRAFT_LINK_LIBRARIES}
                      PRIVATE cinnabar::raft cinnabar::os cinnabar_flags)
cinnabar_shows(cinnabar_libraft libraft.map)

if(CINNABAR_INSTALL)
    install(FILES include/cinnabar_libraft.h DESTINATION ${CMAKE_INSTALL_INCLUDEDIR})
    install(TARGETS cinnabar_libraft EXPORT cinnabar-libraft LIBRARY COMPONENT libraft
            NAMELINK_COMPONENT dev INCLUDES DESTINATION ${CMAKE_INSTALL_INCLUDEDIR})
    install(EXPORT cinnabar-libraft NAMESPACE cinnabar::
            DESTINATION ${CMAKE_INSTALL_LIBDIR}/cmake/cinnabar)
    cinnabar_pc(cinnabar-libraft DESCRIPTION "libraft's log in a cinnabar pool"
                REQUIRES raft = ${LIBRAFT_raft_VERSION} libuv LIBS -lcinnabar_libraft)
endif()
