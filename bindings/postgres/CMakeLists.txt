# PostgreSQL as a participant. The library is built only where libpq is installed.
if(NOT LIBPQ_FOUND)
    return()
endif()

add_library(cinnabar_postgres STATIC
    branch.cpp history.cpp ledger.cpp names.cpp postgres.cpp resolver.cpp resource_manager.cpp
    server_error.cpp session.cpp session_pool.cpp statement.cpp)
add_library(cinnabar::postgres ALIAS cinnabar_postgres)
set_target_properties(cinnabar_postgres PROPERTIES EXPORT_NAME postgres
                      POSITION_INDEPENDENT_CODE ON)
target_include_directories(cinnabar_postgres
    PUBLIC $<BUILD_INTERFACE:${CMAKE_CURRENT_SOURCE_DIR}/include>
    PRIVATE .. ${cinnabar_SOURCE_DIR}/engine)
target_link_libraries(cinnabar_postgres
    PUBLIC cinnabar::services
    PRIVATE $<BUILD_INTERFACE:cinnabar_flags> PkgConfig::LIBPQ Threads::Threads)

if(CINNABAR_INSTALL)
    install(FILES include/cinnabar/postgres.hpp DESTINATION ${CMAKE_INSTALL_INCLUDEDIR}/cinnabar)
    install(TARGETS cinnabar_postgres EXPORT cinnabar-postgres
            ARCHIVE DESTINATION ${CMAKE_INSTALL_LIBDIR})
    install(EXPORT cinnabar-postgres NAMESPACE cinnabar::
            DESTINATION ${CMAKE_INSTALL_LIBDIR}/cmake/cinnabar)
    cinnabar_pc(cinnabar-postgres DESCRIPTION "PostgreSQL as a participant in transactions"
                REQUIRES cinnabar = ${PROJECT_VERSION} libpq LIBS -lcinnabar_postgres)
elseif(NOT PROJECT_IS_TOP_LEVEL)
    set_target_properties(cinnabar_postgres PROPERTIES EXCLUDE_FROM_ALL ON)
endif()
