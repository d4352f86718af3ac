# The kit with which others crash-test their own structures; for tests alone, as the simulator is.
cinnabar_room(crash
    SOURCES code_place.cpp desk.cpp events.cpp file_before.cpp findings.cpp flush_history.cpp
            history.cpp junit.cpp
            mapped_execution.cpp mapped_explainer.cpp mapped_judge.cpp mapped_model.cpp
            mapped_replay.cpp no_exit.cpp recorder.cpp recovered_image.cpp region.cpp report.cpp
            run.cpp search.cpp source_line.cpp worker.cpp worker_image.cpp workers.cpp
    USES explain)

# The hook build for structures of others: whoever links it is compiled so that the kit is told of
# each of his plain stores (gcc alone, and no sanitizer beside it).
if(COMMAND cinnabar_add_hooks)
    cinnabar_add_hooks(cinnabar_crash_hooks)
    add_library(cinnabar::crash_hooks ALIAS cinnabar_crash_hooks)
    set_target_properties(cinnabar_crash_hooks PROPERTIES EXPORT_NAME crash_hooks
                          POSITION_INDEPENDENT_CODE ON)
    target_link_libraries(cinnabar_crash_hooks PUBLIC cinnabar_crash)
endif()

# The interposer: libpmem's functions, for code of others in one program with its test. Whoever
# calls crash::run_file links it, before or behind libpmem.
add_library(cinnabar_crash_interposer STATIC call_places.cpp candidate_files.cpp foreign.cpp
            interpose.cpp process_mappings.cpp recording_lock.cpp run_file.cpp)
add_library(cinnabar::crash_interposer ALIAS cinnabar_crash_interposer)
set_target_properties(cinnabar_crash_interposer PROPERTIES EXPORT_NAME crash_interposer
                      POSITION_INDEPENDENT_CODE ON)
target_include_directories(cinnabar_crash_interposer PRIVATE ${cinnabar_SOURCE_DIR}/engine)
target_link_libraries(cinnabar_crash_interposer PUBLIC cinnabar_crash PRIVATE PkgConfig::PMEM
                      $<BUILD_INTERFACE:cinnabar_flags> ${CMAKE_DL_LIBS})
