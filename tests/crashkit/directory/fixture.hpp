// A tested directory, and the set of states that a search shows to the recovery.
#pragma once

#include <fcntl.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <set>
#include <sstream>
#include <stdexcept>
#include <string>

#include "cinnabar/crash_directory.hpp"

namespace cinnabar::crash::test {

namespace fs = std::filesystem;
using States = std::set<std::string>;

// In a workload, which cannot use the assertions of the test framework.
template <class T>
T must(T result) {
    if (result < 0) throw std::runtime_error("a call failed with errno " + std::to_string(errno));
    return result;
}

inline std::string content_of(const fs::path& path) {
    std::ifstream file(path, std::ios::binary);
    return (std::ostringstream() << file.rdbuf()).str();
}

inline int open_file(const char* path, int flags = 0) {
    return must(::open(path, O_RDWR | flags, 0644));
}

inline void put(int file, std::string_view bytes) {
    must(::write(file, bytes.data(), bytes.size()));
}

inline void put_at(int file, off_t offset, std::string_view bytes) {
    must(::pwrite(file, bytes.data(), bytes.size(), offset));
}

inline void sync_path(const char* path) {
    must(::fsync(must(::open(path, O_RDONLY))));
}

// "a=xy d/ d/b= l>a": each file with its content, in which a zero byte is a dot.
inline std::string listing_of(const std::string& root) {
    std::set<std::string> entries;
    for (const auto& entry : fs::recursive_directory_iterator(root)) {
        std::string text = entry.path().string().substr(root.size() + 1);
        if (entry.is_symlink())
            text += ">" + fs::read_symlink(entry).string();
        else if (entry.is_directory())
            text += "/";
        else
            text += "=" + content_of(entry);
        entries.insert(text);
    }
    std::string listing;
    for (const std::string& entry : entries) listing += (listing.empty() ? "" : " ") + entry;
    std::ranges::replace(listing, '\0', '.');
    return listing;
}

class DirectoryTest : public ::testing::Test {
  protected:
    void SetUp() override {
        std::string path = fs::temp_directory_path() / "cinnabar-directory-test.XXXXXX";
        ASSERT_NE(::mkdtemp(path.data()), nullptr);
        top = fs::canonical(path);
        db = top / "db";
        fs::create_directory(db);
        // With sectors of 8 bytes, the states are short enough to be listed in a test.
        options.sector_bytes = 8;
        options.search_time_max = std::chrono::minutes(4);
    }
    void TearDown() override { fs::remove_all(top); }

    void given(const std::string& name, const std::string& content) const {
        fs::create_directories((db / name).parent_path());
        std::ofstream(db / name, std::ios::binary) << content;
    }

    // The workload runs in the tested directory.
    Result<Report> run(const std::function<void(History&)>& workload, const Oracle& check) const {
        const auto in_directory = [&](History& history) {
            fs::current_path(db);
            workload(history);
        };
        return run_directory(
            db, {.workload = in_directory, .recover_file = recover, .check = check}, options);
    }

    // The states that a crash after the workload can leave; or those of all crash points.
    States states_of(const std::function<void()>& workload, bool only_at_the_end = true) const {
        const fs::path seen = top / "seen";
        fs::remove(seen);
        const auto report = run(
            [&](History& history) {
                const size_t operation = history.begin("");
                workload();
                history.acknowledge(operation);
            },
            [&](std::string_view digest, const History& history) {
                if (!only_at_the_end || history.acknowledged_prefix() > 0)
                    std::ofstream(seen, std::ios::app) << digest << '\n';
                return "";
            });
        EXPECT_TRUE(report && report->clean() && report->workload_end.empty())
            << (report ? report->text() : report.error().message);
        States states;
        std::ifstream lines(seen);
        for (std::string line; std::getline(lines, line);) states.insert(line);
        return states;
    }

    fs::path top, db;
    DirectoryOptions options;
    std::function<std::string(const std::string&)> recover = listing_of;
};

}  // namespace cinnabar::crash::test
