# What `cinnabar crash run` preloads into a workload: the interposer, which writes a recording.
# Only the functions that it replaces are visible, so a workload may link the kit itself.
if(NOT CINNABAR_BUILD_TOOLS)
    return()
endif()
add_library(cinnabar_crash_preload MODULE allocator.cpp preload.cpp transactions.cpp
            $<TARGET_OBJECTS:cinnabar_interposed_calls>)
set_source_files_properties(allocator.cpp PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
set_target_properties(cinnabar_crash_preload PROPERTIES CXX_VISIBILITY_PRESET hidden)
target_include_directories(cinnabar_crash_preload PRIVATE ${cinnabar_SOURCE_DIR}/engine
                           ${PMEMOBJ_INCLUDE_DIRS})
target_link_options(cinnabar_crash_preload PRIVATE -Wl,--exclude-libs,ALL -Wl,--as-needed
                    -Wl,--no-undefined -Wl,-z,now -static-libstdc++
                    -Wl,--version-script=${CMAKE_CURRENT_SOURCE_DIR}/exports.map)
if(CINNABAR_SHARED_LIBS)    # A workload may load the engine itself, so this has a copy of its own.
    get_property(rooms GLOBAL PROPERTY CINNABAR_BELOW_crash)
    list(TRANSFORM rooms REPLACE ".+" "$<TARGET_OBJECTS:cinnabar_\\0>")
    add_library(cinnabar_crash_copy STATIC $<TARGET_OBJECTS:cinnabar_crash> ${rooms})
    set_target_properties(cinnabar_crash_copy PROPERTIES LINKER_LANGUAGE CXX)
    target_link_libraries(cinnabar_crash_preload PRIVATE cinnabar_crash_copy)
endif()
target_link_libraries(cinnabar_crash_preload PRIVATE cinnabar_crash PkgConfig::PMEM cinnabar_flags
                      Threads::Threads ${CMAKE_DL_LIBS})
if(CINNABAR_ZYDIS)
    set(instructions breakpoints.cpp code_scanner.cpp fault_signal.cpp guarded_mappings.cpp
                     instruction.cpp instruction_places.cpp instruction_tracer.cpp lock_calls.cpp
                     registers.cpp traced_calls.cpp)
    list(TRANSFORM instructions PREPEND instructions/)
    target_sources(cinnabar_crash_preload PRIVATE ${instructions})
    target_link_libraries(cinnabar_crash_preload PRIVATE ${CINNABAR_ZYDIS})
    target_compile_definitions(cinnabar_crash_preload PRIVATE CINNABAR_WITH_INSTRUCTIONS)
    # A signal handler uses thread-local variables. Fortified headers would define read().
    target_compile_options(cinnabar_crash_preload PRIVATE -ftls-model=initial-exec
                           -U_FORTIFY_SOURCE)
endif()
if(CINNABAR_INSTALL)
    install(TARGETS cinnabar_crash_preload LIBRARY DESTINATION ${CMAKE_INSTALL_LIBDIR}/cinnabar
            COMPONENT tools)
endif()
