// Places at which a test has a process killed: around every force and every message. Who kills from
// outside never hits the same one twice.
//
//   CINNABAR_CRASH_AT="sent voted:3"     this process kills itself when it is there the third time
//
// Without the variable a place costs a look at a flag.
#pragma once

#include <string_view>

namespace cinnabar {

// What is about to be done, or has been: "force", "forced", "send voted", "sent voted".
// engine/doc/internals/TESTING.md lists them.
void crash_place(std::string_view verb, std::string_view what = {});

}  // namespace cinnabar
