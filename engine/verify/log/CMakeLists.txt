# The log's trials: what it is put through while it is crashed or broken, and what must then hold.
# format_mutants.cpp takes effect where the linker is told so: target cinnabar_format_mutants.
cinnabar_room(trials
    SOURCES appending.cpp campaign.cpp carried.cpp crash_in_recovery.cpp explained.cpp
            feature_scenarios.cpp feature_trial.cpp forked.cpp group_commit.cpp killing.cpp life.cpp
            requested_forces.cpp
            many_lives.cpp mutants.cpp old_bytes.cpp oracle.cpp repeated_power_loss.cpp replayed.cpp
            mirrored.cpp scenarios.cpp several.cpp space.cpp sync_failures.cpp thread_history.cpp
            thread_scenarios.cpp threads.cpp trial.cpp
    USES explain)

# For who tests, or tells of it.
set_target_properties(cinnabar_trials PROPERTIES EXCLUDE_FROM_ALL ON)

# Calls of these, in cinnabar::format, go through format_mutants.cpp.
add_library(cinnabar_format_mutants INTERFACE)
add_library(cinnabar::format_mutants ALIAS cinnabar_format_mutants)
target_sources(cinnabar_format_mutants
               INTERFACE ${CMAKE_CURRENT_SOURCE_DIR}/format_mutants.cpp)
target_link_libraries(cinnabar_format_mutants INTERFACE cinnabar_trials)
foreach(function 10frame_seedERKSt5arrayIhLm16EEjm 9frame_sumEjPKSt4bytem
        13read_registerERKSt5arrayIhLm16EEjRKNS0_12RegisterLineE
        19read_segment_headerERKSt5arrayIhLm16EEjPKSt4byte 4lookERKNS0_11SegmentLifeEmb)
    target_link_options(cinnabar_format_mutants
                        INTERFACE -Wl,--wrap=_ZN8cinnabar6format${function})
endforeach()
