// Finds the instructions in an ELF file that have an Effect, such as flushes and fences.
//
// The same bytes also occur within other instructions and in data, which a breakpoint would
// corrupt. So each function is decoded from its start, which the unwind table gives even in a
// stripped file. Code outside of that table counts only if all of it decodes.
#pragma once

#include <string>

#include "crashkit/mapped/preload/instructions/instruction.hpp"

namespace cinnabar::crash::preload {

struct CodeSite {
    uintptr_t address = 0;  // As linked.
    Effect effect = Effect::other;
    std::vector<uint8_t> code;
};

struct ScannedCode {
    std::vector<CodeSite> sites;    // By address.
    bool may_hide_flushes = false;  // Bytes that could not be decoded look like a flush.
};

// Each includes the earlier ones, and takes longer. The last one decodes all code.
enum class ScanFor : uint8_t { flushes, fences_and_non_temporal, locked };

// Returns nothing if the file cannot be read.
std::optional<ScannedCode> scan_code(const std::string& path, ScanFor wanted);

// Whether the bytes of a flush occur anywhere, regardless of where instructions begin.
bool may_have_flush(std::span<const uint8_t> code);

}  // namespace cinnabar::crash::preload
