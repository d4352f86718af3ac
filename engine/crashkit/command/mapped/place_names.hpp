// Names an instruction of the workload, as in "clwb by tree+0x12a4 in persist at tree.c:12, from
// insert at tree.c:40". Intrinsics and the system's libraries are skipped in favour of their
// callers.
#pragma once

#include <map>

#include "crashkit/mapped/record/instruction_place.hpp"
#include "crashkit/mapped/record/notes.hpp"

namespace cinnabar::crash::command {

class PlaceNames {
  public:
    explicit PlaceNames(Rules rules) : rules_(rules) {}

    // Replaces the encoded InstructionPlace or CallPlace in the text of an event, if it has one.
    std::string readable(const std::string& text);
    // Whether the other rules might have given another name so far.
    bool depend_on_rules() const { return depend_on_rules_; }

  private:
    std::string name_of(const InstructionPlace& place);
    std::string own_caller_of(const InstructionPlace& place);
    const std::vector<std::string>& lines_of(const InstructionPlace::Frame& frame);

    const Rules rules_;
    bool depend_on_rules_ = false;
    std::map<std::pair<std::string, uint64_t>, std::vector<std::string>> lines_;
    std::map<std::string, std::string> calls_;  // By their packed form.
};

}  // namespace cinnabar::crash::command
