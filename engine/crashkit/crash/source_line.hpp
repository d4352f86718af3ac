// Looks up the source line of an instruction in the DWARF data of its object file.
//
// libdw is loaded at run time, so that programs which link the kit do not depend on it. Only the
// object file itself is read: libdwfl, which can query debuginfod servers, is not used.
#pragma once

#include <cstdint>
#include <string>

namespace cinnabar::crash {

// Returns " in FUNCTION at FILE:LINE" for an address as linked, without the load bias. Returns an
// empty string if libdw or the debug information is missing.
std::string source_line(const std::string& object_path, uint64_t address);

}  // namespace cinnabar::crash
