# Follows the system calls of programs with ptrace. Built only where libseccomp is installed.
if(NOT SECCOMP_FOUND)
    return()
endif()
cinnabar_room(crash_trace
    SOURCES boot_id.cpp call_sites.cpp channels.cpp deaths.cpp fault_messages.cpp file_call.cpp
            injection.cpp interrupted_waits.cpp missed_wakeups.cpp replies.cpp restarted_calls.cpp
            submission.cpp tracee.cpp tracer.cpp unlocked.cpp
    USES crash_search LIBRARIES PkgConfig::SECCOMP)
