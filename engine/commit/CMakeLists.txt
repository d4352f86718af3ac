# The commit protocol, as a pure machine.
cinnabar_room(commit
    SOURCES call_set.cpp call_tracker.cpp coordinator.cpp decision_register.cpp describe.cpp
            dump.cpp enlistments.cpp machine.cpp names.cpp participant.cpp roles.cpp settle.cpp
            step.cpp termination.cpp transaction.cpp)
