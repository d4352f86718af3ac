// Looks up the source line of an instruction in the DWARF data of its object file.
//
// libdw is loaded at run time, so that programs which link the kit do not depend on it. Only the
// object file itself is read, and no debuginfod server is asked.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

namespace cinnabar::crash {

// Returns " in FUNCTION at FILE:LINE" for an address as linked, without the load bias. Returns an
// empty string if libdw or the debug information is missing.
std::string source_line(const std::string& object_path, uint64_t address);

struct SourceLine {
    enum class Owner : uint8_t {
        program,
        wrapper,  // libpmemobj++, or what cgo generates around a call
        runtime,  // the standard library of Go or Rust
    };

    std::string text;
    Owner owner = Owner::program;
};
// The line of the address, followed by each line at which its function was inlined. Lines in the
// headers of the system and the compiler are left out.
std::vector<SourceLine> inlined_source_lines(const std::string& object_path, uint64_t address);
// The first of those lines that is the program's own, or an empty string.
std::string own_source_line(const std::string& object_path, uint64_t address);
bool has_source_lines(const std::string& object_path);

// The handle of the library for dlsym, or null. It is defined only where libdw's headers exist.
void* libdw();

}  // namespace cinnabar::crash
