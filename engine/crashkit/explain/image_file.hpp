// Reads and writes whole files: images, pages, and the copy of a file under test.
#pragma once

#include <cstddef>
#include <span>
#include <string>
#include <string_view>

#include "cinnabar/result.hpp"
#include "crashkit/sim/sparse_bytes.hpp"
#include "os/file.hpp"

namespace cinnabar::explain {

// Returns the content, or nothing if the file cannot be read.
std::optional<std::string> read_file(const os::File& file);
// The same for a pool, whose pages of zeros take no memory.
std::optional<sim::SparseBytes> read_sparse_file(const os::File& file);

// Writes only the pages that differ. So zeros stay holes, and a full disk takes nothing away from
// an existing file. Errors: io (the file may be incomplete).
Result<void> write_file(const std::string& path, const sim::SparseView& content,
                        mode_t mode = S_IRUSR | S_IWUSR);
Result<void> write_file(const std::string& path, Bytes bytes, mode_t mode = S_IRUSR | S_IWUSR);
// Whether the name is "violation-", a number and the ending.
bool is_of_violation(std::string_view name, std::string_view ending);
// What an earlier run has left of its violations: "violation-1.image" and so on.
void remove_violations(const std::string& folder, const std::string& ending);

}  // namespace cinnabar::explain
