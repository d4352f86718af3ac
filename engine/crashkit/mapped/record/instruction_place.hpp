// Where an instruction of the workload was executed, as a part of an event's text. Only the tester
// looks up the source lines. libdw would call the workload's malloc, which may allocate in the
// tested file, or may be the very code that was interrupted.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "crashkit/search/fields.hpp"

namespace cinnabar::crash {

struct InstructionPlace {
    // It precedes the packed fields, which end the text. No name has a zero byte.
    static constexpr std::string_view kMarker{"\1\0", 2};

    struct Frame {
        std::string name;      // "tree+0x12a4"
        std::string path;      // It is empty for generated code and the system's libraries.
        uint64_t address = 0;  // As linked.
    };

    std::string what;           // "clwb" or "store"
    uint64_t functions = 0;     // A report names so many.
    std::vector<Frame> frames;  // The innermost is first.
};

void each_field(InstructionPlace::Frame& value, auto& each) {
    each(value.name, value.path, value.address);
}
void each_field(InstructionPlace& value, auto& each) {
    each(value.what, value.functions, value.frames);
}

}  // namespace cinnabar::crash
