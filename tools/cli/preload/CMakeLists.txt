# What `cinnabar crash run` preloads into a workload: the interposer, which writes a recording.
# Only the functions that it replaces are visible, so a workload may link the kit itself.
set(interposer ${cinnabar_SOURCE_DIR}/engine/crashkit/crash)
add_library(cinnabar_crash_preload MODULE preload.cpp transactions.cpp ${interposer}/foreign.cpp
            ${interposer}/interpose.cpp)
set_target_properties(cinnabar_crash_preload PROPERTIES CXX_VISIBILITY_PRESET hidden)
target_include_directories(cinnabar_crash_preload PRIVATE ${cinnabar_SOURCE_DIR}/engine
                           ${PMEMOBJ_INCLUDE_DIRS})
target_link_options(cinnabar_crash_preload PRIVATE -Wl,--exclude-libs,ALL -Wl,--as-needed
                    -Wl,--no-undefined)
target_link_libraries(cinnabar_crash_preload PRIVATE cinnabar_crash PkgConfig::PMEM cinnabar_flags
                      Threads::Threads ${CMAKE_DL_LIBS})
if(CINNABAR_INSTALL)
    install(TARGETS cinnabar_crash_preload LIBRARY DESTINATION ${CMAKE_INSTALL_LIBDIR}/cinnabar
            COMPONENT tools)
endif()
