// What the tests of backups share: a pool with one stream, and a folder for its backup.
#pragma once

#include <cstdio>
#include <map>
#include <optional>

#include "../log/fixture.hpp"
#include "cinnabar/backup.hpp"
#include "disk_path.hpp"

namespace cinnabar::backup_test {

namespace fs = std::filesystem;
using log_test::code_of;
using log_test::contains;
using log_test::must;
using log_test::pattern;

inline constexpr uint64_t kSegmentBytes = 16 << 10;

inline uint64_t printed_seed(uint64_t otherwise = std::random_device()()) {
    const char* const given = std::getenv("CINNABAR_SEED");
    const uint64_t seed = given != nullptr ? std::stoull(given) : otherwise;
    std::printf("CINNABAR_SEED=%llu\n", static_cast<unsigned long long>(seed));
    return seed;
}

inline OpenOptions emulating(Emulate medium) {
    OpenOptions options;
    options.emulate = medium;
    return options;
}

using Records = std::map<uint64_t, std::vector<std::byte>>;  // By LSN.

inline Records records_in(const Stream& stream) {
    Records records;
    for (auto& [lsn, payload] : log_test::read_all(stream, stream.low_water()))
        records[lsn.value] = std::move(payload);
    return records;
}

inline bool mentions(const std::vector<std::string>& sentences, const std::string& part) {
    return std::ranges::any_of(sentences, [&](const auto& one) { return contains(one, part); });
}

// It writes into the same file, as cp does.
inline void overwrite(const fs::path& from, const fs::path& to) {
    fs::copy_file(from, to, fs::copy_options::overwrite_existing);
}

// Replaces a file while this object exists. A link to itself cannot be examined or opened. A
// directory cannot be read, and gives the code `io` as a failing disk does.
class Unreadable {
  public:
    enum Kind { loop, directory };
    Unreadable(fs::path path, Kind kind) : path_(std::move(path)), kept_(path_.string() + ".kept") {
        fs::rename(path_, kept_);
        if (kind == loop) fs::create_symlink(path_, path_);
        if (kind == directory) fs::create_directories(path_ / "makes the size positive");
    }
    Unreadable(const Unreadable&) = delete;
    Unreadable& operator=(const Unreadable&) = delete;
    ~Unreadable() {
        std::error_code ignored;
        fs::remove_all(path_, ignored);
        fs::rename(kept_, path_, ignored);
    }

    template <class T>
    bool is_named_by(const Result<T>& result) const {
        return !result && contains(result.error().message, path_);
    }

  private:
    const fs::path path_, kept_;
};

// Calls `intrude` once, after the first item of the first job whose name has `part`.
inline BulkRunner runner_with(std::string part, std::function<void()> intrude) {
    const auto pending = std::make_shared<std::function<void()>>(std::move(intrude));
    return [part = std::move(part), pending](const BulkJob& job) {
        for (size_t item = 0; item < job.items; ++item) {
            job.prepare(item);
            if (!job.finish(item)) return;
            if (*pending && contains(job.name, part)) std::exchange(*pending, {})();
        }
    };
}

class BackupTest : public testing::Test {
  protected:
    void SetUp() override {
        std::string name = "/dev/shm/cinnabar-test.XXXXXX";
        ASSERT_NE(::mkdtemp(name.data()), nullptr);
        top_ = name;
        pool_ = top_ / "pool";
        folder_ = top_ / "backup";
        restored_ = top_ / "restored";
        must(Log::create(pool_, {.pool_bytes = 8 << 20, .segment_bytes = kSegmentBytes}));
    }
    void TearDown() override {
        log_.reset();
        fs::remove_all(top_);
    }

    Log& log() {
        if (!log_) {
            log_ = must(Log::open(pool_));
            require_disk_path();
        }
        return log_.value();
    }
    Stream stream() {
        if (!log().stream("s")) {
            must(log().add_stream("s", Writers::one));
            must(log().add_service("s", "s"));
        }
        return must(log().stream("s"));
    }
    std::vector<Lsn> append(uint64_t count, size_t length = 1000) {
        Stream to = stream();
        next_number_ += count;
        return log_test::append_patterns(to, next_number_ - count, count, length);
    }
    void release_all() { must(log().release({1}, stream().durable())); }

    // Makes a point, and remembers what it must restore.
    BackupReport add_point(Backup* follower = nullptr) {
        const Records now = records_in(stream());
        BackupReport report =
            must(follower != nullptr ? follower->update() : back_up(pool_, folder_));
        points_[report.time] = now;
        return report;
    }
    Result<RestorePointReport> restore(const RestorePointOptions& options = {}) {
        fs::remove(restored_);
        return restore_point(folder_, restored_, options);
    }
    Records restored_records() {
        Log restored = must(Log::open(restored_));
        EXPECT_TRUE(must(restored.check()).empty());
        return records_in(must(restored.stream("s")));
    }
    void expect_all_points_restore() {
        for (const auto& [time, records] : points_) {
            EXPECT_EQ(must(restore({.until = time})).time, time);
            EXPECT_TRUE(restored_records() == records) << time_text(time);
        }
    }
    // The files of points whose names end so, in order.
    std::vector<fs::path> files(const std::string& suffix = "") const {
        std::vector<fs::path> found;
        for (const auto& entry : fs::directory_iterator(folder_ / "points"))
            if (entry.path().native().ends_with(suffix) && entry.path().filename() != "lock")
                found.push_back(entry.path());
        std::ranges::sort(found);
        return found;
    }

    fs::path top_, pool_, folder_, restored_;
    const DiskPath disk_path_;
    std::optional<Log> log_;
    uint64_t next_number_ = 0;
    std::map<PointTime, Records> points_;
};

}  // namespace cinnabar::backup_test
