#include "crashkit/mapped/preload/instructions/instruction_places.hpp"

#include <link.h>
#include <unwind.h>

#include <cerrno>
#include <span>
#include <sstream>

#include "crashkit/mapped/preload/instructions/breakpoints.hpp"
#include "crashkit/mapped/record/process_mappings.hpp"

namespace cinnabar::crash::preload {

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

const InstructionPlace::Frame& InstructionPlaces::frame_at(uintptr_t address) {
    const auto [known, is_new] = frames_.try_emplace(address);
    InstructionPlace::Frame& frame = known->second;
    if (!is_new) return frame;
    const ObjectAt object = object_at(address);
    if (object.path == nullptr) return frame = {"generated code", ""};
    const std::string path = object.path;
    frame.address = address - object.bias;
    std::ostringstream name;
    name << (path.empty() ? program_invocation_short_name : path.substr(path.rfind('/') + 1))
         << "+0x" << std::hex << frame.address;
    frame.name = name.str();
    // The loader's path may be relative, and it has none for the program.
    if (!is_system_object(path) && !frame.name.starts_with("libcinnabar_crash_preload"))
        for (const auto& mapping : mappings_in(address, address + 1)) frame.path = mapping.path;
    return frame;
}

// The frames of the signal handler come first. A return address is after its call.
InstructionPlaces::Stack InstructionPlaces::stack_from(uintptr_t address) {
    Stack stack{address};
    size_t count = 0;
    walk_stack([&](uintptr_t at) {
        if (count > 0 && at != 0)
            stack.at(count++) = at - 1;
        else if (at == address)
            count = 1;
        return count < stack.size();
    });
    return stack;
}

const std::string& InstructionPlaces::of(const char* what, uintptr_t address, size_t functions) {
    const Stack stack = stack_from(address);
    std::string& text = texts_[{what, stack}];
    if (!text.empty()) return text;
    InstructionPlace place{what, functions, {}};
    for (const uintptr_t at : stack)
        if (at != 0) place.frames.push_back(frame_at(at));
    return text.append(InstructionPlace::kMarker).append(packed(place));
}

}  // namespace cinnabar::crash::preload
