// What the medium under a pool really is: found out at open, kept with the pool, printed by every
// tool and written into every result. Nothing on the page cache is ever called persistent memory.
#pragma once

#include <cstdint>
#include <string>

#include "cinnabar/types.hpp"

namespace cinnabar {

// How an embedder wants a mapping treated that is not persistent memory.
enum class Emulate : uint8_t {
    no,          // take the medium as it is: a file in the page cache is the page domain
    cache_line,  // treat it as persistent memory behind caches; nothing survives a power failure
    byte,        // treat it as persistent memory that includes the caches; likewise
};

// Delays added on purpose, to show what slower media would cost. 0: none.
struct ModelledLatency {
    uint32_t fence_ns = 0;
    uint32_t line_ns = 0;  // per line flushed or stored non-temporally

    bool any() const { return fence_ns != 0 || line_ns != 0; }
    friend bool operator==(const ModelledLatency&, const ModelledLatency&) = default;
};

struct MediumInfo {
    Domain domain = Domain::page;  // as the engine treats it
    bool emulated = false;         // treated as persistent memory, and is not
    ModelledLatency modelled;
    // "clwb", "clflushopt" or "clflush"; on aarch64 "dc cvap" or "dc cvac"; "none" or "msync".
    std::string flush;
    std::string file_system;    // "ext4", "tmpfs", ...; "unknown" where it has no name here
    std::string checksum_path;  // name_of(Crc32cPath)
    // The file is on tmpfs or ramfs, which a reboot erases. Or the memory is mapped directly, but
    // the kernel does not report it as persistent: volatile CXL memory and RAM that was declared
    // with memmap= lose the pool when the power fails.
    bool may_be_volatile = false;
    // The file is on persistent memory, but goes through the page cache, because its file system is
    // not mounted with the option dax.
    bool lacks_dax_option = false;

    // One line for people: "cache_line domain, emulated on tmpfs, clwb".
    std::string sentence() const;
};

}  // namespace cinnabar
