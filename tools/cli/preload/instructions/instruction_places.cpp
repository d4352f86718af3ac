#include "instruction_places.hpp"

#include <link.h>
#include <unwind.h>

#include <cerrno>
#include <span>
#include <sstream>
#include <utility>

#include "breakpoints.hpp"
#include "crashkit/crash/source_line.hpp"

namespace cinnabar::tool {

namespace {

struct ObjectAt {
    uintptr_t address = 0;
    const char* path = nullptr;  // It is empty for the program.
    uintptr_t bias = 0;
};

// dladdr would wait for a dlopen, whose constructors may wait for the RecordingLock.
ObjectAt object_at(uintptr_t address) {
    const auto look = [](dl_phdr_info* object, size_t, void* argument) {
        auto& found = *static_cast<ObjectAt*>(argument);
        for (const auto& segment : std::span(object->dlpi_phdr, object->dlpi_phnum))
            if (segment.p_type == PT_LOAD &&
                found.address - object->dlpi_addr - segment.p_vaddr < segment.p_memsz)
                found = {found.address, object->dlpi_name, object->dlpi_addr};
        return found.path == nullptr ? 0 : 1;
    };
    ObjectAt found{address};
    ::dl_iterate_phdr(look, &found);
    return found;
}

// Calls `visit` with the address of each frame, from the innermost one, while it returns true.
template <class Visit>
void walk_stack(Visit visit) {
    const auto step = [](_Unwind_Context* frame, void* argument) {
        return (*static_cast<Visit*>(argument))(_Unwind_GetIP(frame)) ? _URC_NO_REASON
                                                                      : _URC_END_OF_STACK;
    };
    _Unwind_Backtrace(step, &visit);
}

}  // namespace

const InstructionPlaces::Frame& InstructionPlaces::frame_at(uintptr_t address) {
    const auto [known, is_new] = frames_.try_emplace(address);
    Frame& frame = known->second;
    if (!is_new) return frame;
    const ObjectAt object = object_at(address);
    if (object.path == nullptr) return frame = {"generated code", {}};
    const std::string path = object.path;
    std::ostringstream text;
    text << (path.empty() ? program_invocation_short_name : path.substr(path.rfind('/') + 1))
         << "+0x" << std::hex << address - object.bias;
    frame.offset = text.str();
    if (!is_system_object(path) && !frame.offset.starts_with("libcinnabar_crash_preload"))
        frame.lines = crash::inlined_source_lines(path.empty() ? "/proc/thread-self/exe" : path,
                                                  address - object.bias);
    return frame;
}

const std::string& InstructionPlaces::of(const char* what, uintptr_t address, size_t functions) {
    std::vector<const Frame*> frames{&frame_at(address)};
    size_t lines = frames[0]->lines.size();
    if (lines < functions)
        walk_stack([&, is_in_handler = true](uintptr_t at) mutable {
            if (std::exchange(is_in_handler, is_in_handler && at != address)) return true;
            const Frame& caller = frame_at(at - 1);
            if (caller.lines.empty()) return lines == 0;
            if (lines == 0) frames.clear();
            frames.push_back(&caller);
            lines += caller.lines.size();
            return lines < functions;
        });
    std::string& text = texts_[{what, frames}];
    if (!text.empty()) return text;
    text = what + (" by " + frames[0]->offset);
    size_t count = 0;
    for (const Frame* frame : frames)
        for (const std::string& line : frame->lines) {
            if (++count == 1)
                text += line;
            else if (count <= functions)
                text +=
                    ", from " + (line.starts_with(" in ") ? line.substr(4) : frame->offset + line);
        }
    return text;
}

}  // namespace cinnabar::tool
