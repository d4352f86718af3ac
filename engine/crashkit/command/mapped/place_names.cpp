#include "crashkit/command/mapped/place_names.hpp"

#include "crashkit/mapped/record/code_place.hpp"
#include "crashkit/search/source_line.hpp"

namespace cinnabar::crash::command {

std::string PlaceNames::readable(const std::string& text) {
    const size_t zero = text.find('\0');
    if (zero == std::string::npos || zero == 0) return text;
    const std::string_view marker = std::string_view(text).substr(zero - 1, 2);
    FieldReader fields{std::string_view(text).substr(zero + 1)};
    if (marker == InstructionPlace::kMarker)
        return text.substr(0, zero - 1) + name_of(fields.next<InstructionPlace>());
    if (marker != CallPlace::kMarker) return text;
    const auto [known, is_new] = calls_.try_emplace(std::string(fields.bytes));
    if (is_new) known->second = fields.next<CallPlace>().text();
    return text.substr(0, zero - 1) + known->second;
}

std::string PlaceNames::name_of(const InstructionPlace& place) {
    std::string name;
    uint64_t functions = 0;
    for (const InstructionPlace::Frame& frame : place.frames) {
        if (functions >= place.functions || (functions > 0 && frame.path.empty())) break;
        for (const std::string& line : lines_of(frame)) {
            if (++functions == 1)
                name = frame.name + line;
            else if (functions <= place.functions)
                name += ", from " + (line.starts_with(" in ") ? line.substr(4) : frame.name + line);
        }
    }
    return place.what + " by " + (functions == 0 ? place.frames.at(0).name : name);
}

const std::vector<std::string>& PlaceNames::lines_of(const InstructionPlace::Frame& frame) {
    const auto [known, is_new] = lines_.try_emplace({frame.path, frame.address});
    if (is_new && !frame.path.empty())
        known->second = inlined_source_lines(frame.path, frame.address);
    return known->second;
}

}  // namespace cinnabar::crash::command
