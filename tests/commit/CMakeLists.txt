# The commit protocol: machines of several nodes, with everything that can happen between them.
cinnabar_test(commit
    SOURCES bound_test.cpp call_set_test.cpp cluster.cpp decision_register_test.cpp
            explore_test.cpp machine_test.cpp settle_test.cpp transcript_test.cpp
            call_tracker_test.cpp coordinator_test.cpp enlistments_test.cpp participant_test.cpp
            pending_applies_test.cpp roles_test.cpp termination_test.cpp write_offs_test.cpp
    LIBRARIES commit LABELS commit)
target_compile_options(test_commit PRIVATE -O1)    # It compiles faster, and searches fast enough.
