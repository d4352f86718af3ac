// A folder with a TransactionalFiles, and ways to fail or skip its system calls.
#pragma once

#include <fstream>
#include <set>
#include <sstream>

#include "cinnabar/files.hpp"
#include "cinnabar/retry.hpp"
#include "fixture.hpp"

namespace cinnabar::services_test {

namespace fs = std::filesystem;

// The test is linked with --wrap for these calls (files_test.cpp).
inline std::function<bool(const fs::path&)> skips_fsync, skips_fdatasync;
inline std::atomic<int> renameat_errno = 0;

inline void put_file(const fs::path& path, const std::string& content) {
    fs::create_directories(path.parent_path());
    std::ofstream(path) << content;
}

// "a=xy d/ d/b= l>a". With modes, each name is followed by its permission bits.
inline std::string listing_of(const fs::path& root, bool with_modes = false) {
    std::set<std::string> entries;
    for (const auto& entry : fs::recursive_directory_iterator(root)) {
        std::ostringstream text;
        text << entry.path().string().substr(root.native().size() + 1);
        if (text.str().starts_with(TransactionalFiles::kStagingName)) continue;
        if (with_modes)
            text << ':' << std::oct << static_cast<int>(entry.symlink_status().permissions());
        if (entry.is_symlink())
            text << '>' << fs::read_symlink(entry).string();
        else if (entry.is_regular_file())
            text << '=' << std::ifstream(entry.path()).rdbuf();
        else
            text << '/';
        entries.insert(text.str());
    }
    std::string listing;
    for (const std::string& entry : entries)
        listing.append(listing.empty() ? "" : " ").append(entry);
    return listing;
}

}  // namespace cinnabar::services_test
