# The kit with which others crash-test their own structures; for tests alone, as the simulator is.
cinnabar_room(crash
    SOURCES known_losses.cpp mapped_execution.cpp mapped_explainer.cpp mapped_judge.cpp
            mapped_replay.cpp no_exit.cpp point_turns.cpp region.cpp run.cpp
            model/flush_history.cpp model/mapped_model.cpp
            record/code_place.cpp record/events.cpp record/file_before.cpp record/recorder.cpp
            record/recording_file.cpp
            recover/desk.cpp recover/recovered_image.cpp recover/worker.cpp recover/worker_image.cpp
            recover/workers.cpp
    USES crash_search)

# A target that links this library is compiled so that it reports each plain store to the tester.
# That needs gcc, and excludes the sanitizers.
if(COMMAND cinnabar_add_hooks)
    cinnabar_add_hooks(cinnabar_crash_hooks)
    add_library(cinnabar::crash_hooks ALIAS cinnabar_crash_hooks)
    set_target_properties(cinnabar_crash_hooks PROPERTIES EXPORT_NAME crash_hooks
                          POSITION_INDEPENDENT_CODE ON)
    target_link_libraries(cinnabar_crash_hooks PUBLIC cinnabar_crash)
endif()

# These replace libpmem's functions, both in the interposer and in the preloaded library.
add_library(cinnabar_interposed_calls OBJECT record/call_places.cpp record/candidate_files.cpp
            record/foreign.cpp record/go_callers.cpp record/interpose.cpp
            record/process_mappings.cpp record/recording_lock.cpp)
set_target_properties(cinnabar_interposed_calls PROPERTIES POSITION_INDEPENDENT_CODE ON)
target_include_directories(cinnabar_interposed_calls PRIVATE ${cinnabar_SOURCE_DIR}/engine)
target_link_libraries(cinnabar_interposed_calls PRIVATE cinnabar_crash PkgConfig::PMEM
                      cinnabar_flags)
# A signal handler uses its thread-local variables.
target_compile_options(cinnabar_interposed_calls PRIVATE -ftls-model=initial-exec)

# The interposer replaces libpmem's functions in a test program. A program that calls
# crash::run_file links it, before or after libpmem.
add_library(cinnabar_crash_interposer STATIC run_file.cpp
            $<TARGET_OBJECTS:cinnabar_interposed_calls>)
add_library(cinnabar::crash_interposer ALIAS cinnabar_crash_interposer)
set_target_properties(cinnabar_crash_interposer PROPERTIES EXPORT_NAME crash_interposer
                      POSITION_INDEPENDENT_CODE ON)
target_include_directories(cinnabar_crash_interposer PRIVATE ${cinnabar_SOURCE_DIR}/engine)
target_link_libraries(cinnabar_crash_interposer PUBLIC cinnabar_crash PRIVATE PkgConfig::PMEM
                      $<BUILD_INTERFACE:cinnabar_flags> ${CMAKE_DL_LIBS})
