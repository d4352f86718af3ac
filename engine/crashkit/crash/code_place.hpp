// The place in the code from which a call came: "program+0x1234 in append at list.c:41", or only
// the object and offset without debug information. The offset tells apart calls on one line.
#pragma once

#include <string>

namespace cinnabar::crash {

struct CodePlace {
    std::string object;    // without its folder; nothing: in no object that is loaded
    std::string offset;    // "0x1234", of the call itself
    std::string function;  // where the object tells others of it
    std::string source;    // " in append at list.c:41", or empty

    std::string text() const;
};

// `behind` is where the call returns to.
CodePlace code_place(const void* behind);

}  // namespace cinnabar::crash
