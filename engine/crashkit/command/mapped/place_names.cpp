#include "crashkit/command/mapped/place_names.hpp"

#include "crashkit/mapped/record/code_place.hpp"
#include "crashkit/mapped/record/events.hpp"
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
    bool has_line = false;
    for (const InstructionPlace::Frame& frame : place.frames) {
        if (functions >= place.functions || (functions > 0 && frame.path.empty())) break;
        for (const std::string& line : lines_of(frame)) {
            has_line |= !line.empty();
            if (++functions == 1)
                name = frame.name + line;
            else if (functions <= place.functions)
                name += ", from " + (line.starts_with(" in ") ? line.substr(4) : frame.name + line);
        }
    }
    if (functions == 0) return place.what + " by " + place.frames.at(0).name;
    return place.what + " by " + name + (has_line ? "" : own_caller_of(place));
}

// A library that is linked statically may have no source lines.
std::string PlaceNames::own_caller_of(const InstructionPlace& place) {
    for (const InstructionPlace::Frame& frame : place.frames)
        for (const std::string& line : lines_of(frame))
            if (!line.empty()) return std::string(kOwnCaller) + line;
    return "";
}

const std::vector<std::string>& PlaceNames::lines_of(const InstructionPlace::Frame& frame) {
    const auto [known, is_new] = lines_.try_emplace({frame.path, frame.address});
    if (!is_new || frame.path.empty()) return known->second;
    for (SourceLine& line : inlined_source_lines(frame.path, frame.address)) {
        const bool is_of_runtime = line.owner == SourceLine::Owner::runtime;
        depend_on_rules_ = depend_on_rules_ || is_of_runtime;
        if (!is_of_runtime || rules_ == Rules::first) known->second.push_back(std::move(line.text));
    }
    return known->second;
}

}  // namespace cinnabar::crash::command
