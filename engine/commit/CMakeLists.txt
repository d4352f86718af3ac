# The commit protocol, as a pure machine.
cinnabar_room(commit
    SOURCES call_set.cpp call_tracker.cpp coordinator.cpp decision_register.cpp describe.cpp
            dump.cpp enlistments.cpp machine.cpp names.cpp participant.cpp parts.cpp
            pending_applies.cpp resolution.cpp roles.cpp settle.cpp step.cpp termination.cpp
            transaction.cpp transaction_queries.cpp write_offs.cpp)

# A step calls many small functions of a transaction's parts. The compiler inlines them only within
# one translation unit, and only if it may assume that no shared library replaces them.
target_compile_options(cinnabar_commit PRIVATE -fno-semantic-interposition)
