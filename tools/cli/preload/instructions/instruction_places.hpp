// Names an instruction of the workload, as in "clwb by tree+0x12a4 in persist at tree.c:12, from
// insert at tree.c:40". Intrinsics and the system's libraries are skipped in favour of their
// callers.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

namespace cinnabar::tool {

class InstructionPlaces {
  public:
    // A signal has interrupted the calling thread at that address. The text has up to `functions`
    // functions, and stays valid.
    const std::string& of(const char* what, uintptr_t address, size_t functions);

  private:
    struct Frame {
        std::string offset;              // "tree+0x12a4"
        std::vector<std::string> lines;  // As from inlined_source_lines().
    };
    const Frame& frame_at(uintptr_t address);

    std::map<uintptr_t, Frame> frames_;
    std::map<std::pair<const char*, std::vector<const Frame*>>, std::string> texts_;
};

}  // namespace cinnabar::tool
