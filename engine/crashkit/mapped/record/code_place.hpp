// The place in the code from which a call came: "program+0x1234 in append at list.c:41", or only
// the object and offset without debug information. The offset tells apart calls on one line.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace cinnabar::crash {

struct CodePlace {
    std::string object;    // without its folder; nothing: in no object that is loaded
    std::string offset;    // "0x1234", of the call itself
    std::string function;  // where the object tells others of it
    std::string path;      // of the object
    uint64_t address = 0;  // as linked

    std::string source() const;      // " in append at list.c:41", or empty
    std::string own_source() const;  // The same for the program's line that it was inlined into.
    std::string text() const;
};

// A call of a function such as pmem_persist. Its text needs libdw, and therefore malloc.
struct CallPlace {
    // It precedes the packed fields where they stand for the text. No name has a zero byte.
    static constexpr std::string_view kMarker{"\2\0", 2};

    std::string function;
    // The caller. If that is a library of PMDK, the first caller outside of those follows.
    std::vector<CodePlace> callers;
    uint64_t stack = 0;  // It numbers the whole call stack, and is no part of the text.
    // These follow the callers. The text names one of them if the last caller is in the header of a
    // library, such as libpmemobj++.
    std::vector<CodePlace> further = {};

    std::string text() const;
};

void each_field(CodePlace& value, auto& each) {
    each(value.object, value.offset, value.function, value.path, value.address);
}
void each_field(CallPlace& value, auto& each) {
    each(value.function, value.callers, value.stack, value.further);
}

// `behind` is where the call returns to.
CodePlace code_place(const void* behind);

}  // namespace cinnabar::crash
