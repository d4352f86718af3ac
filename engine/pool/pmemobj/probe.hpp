// Reads a pool file without mapping it, and refuses it for every reason that its bytes can give.
// Mapping comes after: a file that is shorter than it says would kill the process that touches
// the missing pages, and libpmemobj changes every file that it opens.
#pragma once

#include <functional>
#include <vector>

#include "cinnabar/medium.hpp"
#include "format/layout.hpp"
#include "os/file.hpp"

namespace cinnabar::pool {

struct Probed {
    format::Superblock superblock;
    uint64_t catalogue_offset = 0;  // in the file
    uint64_t file_bytes = 0;
    bool is_longer = false;  // The file is longer than that, because a growth was interrupted.
    bool heap_lags = false;  // A growth has gone on, although a write to the heap had failed.
    std::string file_system;
    Domain domain = Domain::page;  // of a shared mapping
    bool can_sync_fail = false;    // It is in the page domain, and has a device.
    bool is_dax_device = false;
    bool may_be_volatile = false;  // These two are as in MediumInfo.
    bool lacks_dax_option = false;
    bool copy_a_damaged = false;  // then copy B verified, and the reverse
    bool copy_b_damaged = false;
    std::vector<std::string> notes;
};

// The lanes are libpmemobj's transaction logs. They have 3 MiB, so an open reads them only once.
enum class Lanes : uint8_t { checked, left_to_caller };

// Reads through `descriptor` if one is given, and opens `path` otherwise.
Result<Probed> probe(const std::filesystem::path& path, int descriptor = -1,
                     Lanes lanes = Lanes::checked);

// Passes the lanes to `use`, if it is given, in pieces of whole lanes that it has checked.
// Errors: corrupt, io.
using UseLanes = std::function<void(uint64_t offset, Bytes lanes)>;
Result<void> check_lanes(const os::File& file, uint64_t catalogue_offset, const UseLanes& use = {});

// The medium that the log will use for the file.
MediumInfo medium_of(const Probed& probed, Emulate emulate, const ModelledLatency& modelled);

}  // namespace cinnabar::pool
