#include "place_names.hpp"

#include "crashkit/crash/source_line.hpp"

namespace cinnabar::tool {

std::string PlaceNames::readable(const std::string& text) {
    const size_t marker = text.find(InstructionPlace::kMarker);
    if (marker == std::string::npos) return text;
    crash::FieldReader fields{
        std::string_view(text).substr(marker + InstructionPlace::kMarker.size())};
    return text.substr(0, marker) + name_of(fields.next<InstructionPlace>());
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
        known->second = crash::inlined_source_lines(frame.path, frame.address);
    return known->second;
}

}  // namespace cinnabar::tool
