// Finds the callers of an instruction of the workload, and the files that their code is from.
#pragma once

#include <array>
#include <map>

#include "crashkit/mapped/record/instruction_place.hpp"

namespace cinnabar::crash::preload {

class InstructionPlaces {
  public:
    // A signal has interrupted the calling thread at that address. The result is an encoded
    // InstructionPlace, and stays valid.
    const std::string& of(const char* what, uintptr_t address, size_t functions);
    // Returns "tree+0x12a4".
    const std::string& name_of(uintptr_t address) { return frame_at(address).name; }

  private:
    // The functions of the C and C++ libraries may take several of them. Unused ones are 0.
    using Stack = std::array<uintptr_t, 8>;

    static Stack stack_from(uintptr_t address);
    const InstructionPlace::Frame& frame_at(uintptr_t address);

    std::map<uintptr_t, InstructionPlace::Frame> frames_;
    std::map<std::pair<const char*, Stack>, std::string> texts_;
};

}  // namespace cinnabar::crash::preload
