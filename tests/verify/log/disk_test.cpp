// The log on a disk, under the directory crash tester's `posix` model: only what was synced is
// certain to survive. The tests use the public API on real files.
#include <gtest/gtest.h>
#include <unistd.h>

#include <filesystem>
#include <iostream>
#include <sstream>
#include <stdexcept>

#include "cinnabar/crash_directory.hpp"
#include "cinnabar/log.hpp"
#include "cinnabar/mirror.hpp"
#include "disk_path.hpp"
#include "full_suite.hpp"

namespace cinnabar {
namespace {

namespace fs = std::filesystem;
using crash::History;
using namespace std::chrono_literals;

constexpr size_t kRecordBytes = 12000;
constexpr uint32_t kFreeSegments = 3;
constexpr uint64_t kPoolBytes = uint64_t{8} << 20;
// A segment spans several pages, so the sync of one record does not cover all the others.
constexpr CreateOptions kSmallPool = {.pool_bytes = kPoolBytes, .segment_bytes = 65536};

// Workloads and recoveries run in other processes, which report failures as exceptions.
template <class T>
T must(Result<T> result) {
    if (!result) throw std::runtime_error(result.error().message);
    if constexpr (!std::is_void_v<T>) return std::move(*result);
}

void require(bool holds, const std::string& message) {
    if (!holds) throw std::runtime_error(message);
}

std::string payload_of(size_t number, size_t bytes) {
    std::string payload = std::to_string(number) + " ";
    payload.resize(bytes, static_cast<char>('a' + number % 26));
    return payload;
}

// Returns the number of each record from `from` on, and verifies every byte of the records.
std::vector<size_t> numbers_in(const Stream& stream, Lsn from) {
    std::vector<size_t> numbers;
    Reader reader = must(stream.read(from));
    while (const auto record = must(reader.next())) {
        const std::string payload(reinterpret_cast<const char*>(record->payload.data()),
                                  record->payload.size());
        numbers.push_back(std::stoul(payload));
        require(payload == payload_of(numbers.back(), payload.size()), "a record has changed");
    }
    return numbers;
}

// The state of a log, as a recovery reports it to the oracle.
struct State {
    size_t oldest = 0;    // The number of the oldest record that can be read.
    size_t released = 0;  // The number of the first record at or after the low-water mark.
    size_t end = 0;       // The number of the next record.
    size_t pool_bytes = 0;
    size_t segments = 0;
};

// The workloads never release their last record, so a stream without records has never had one.
State state_of(Log& log) {
    require(log.report().clean(), "the open reports corruption");
    const Stream stream = must(log.stream("wal"));
    const auto all = numbers_in(stream, must(stream.oldest()));
    const size_t oldest = all.empty() ? 0 : all.front(), end = oldest + all.size();
    for (size_t i = 0; i < all.size(); ++i)
        require(all[i] == oldest + i, "record " + std::to_string(oldest + i) + " is missing");
    return {oldest, end - numbers_in(stream, stream.low_water()).size(), end, log.pool_bytes(),
            log.segments_total()};
}

std::string digest_of(const State& state) {
    std::string digest;
    for (const size_t number :
         {state.oldest, state.released, state.end, state.pool_bytes, state.segments})
        digest += std::to_string(number) + " ";
    return digest + "\n";
}

// Each operation is a quantity of State and its new value. The quantities only rise, so each must
// be between its last acknowledged value and its last begun one. The digest has a line for each
// way in which the log was read.
std::string judge(std::string_view digest, const History& history) {
    std::istringstream lines{std::string(digest)};
    for (State state; lines >> state.oldest >> state.released >> state.end >> state.pool_bytes >>
                      state.segments;) {
        const std::pair<std::string, size_t> quantities[] = {{"released ", state.released},
                                                             {"end ", state.end},
                                                             {"pool_bytes ", state.pool_bytes},
                                                             {"segments ", state.segments}};
        for (const auto& [name, found] : quantities) {
            size_t least = 0, most = name == "released " || name == "end " ? 0 : SIZE_MAX;
            for (const History::Operation& operation : history.operations()) {
                if (!operation.what.starts_with(name)) continue;
                const size_t value = std::stoul(operation.what.substr(name.size()));
                most = std::max(most, value);
                if (operation.acknowledged) least = value;
            }
            if (found < least || found > most)
                return name + "is " + std::to_string(found) + ", but " + std::to_string(least) +
                       " was acknowledged";
        }
    }
    return digest.empty() ? "the digest is empty" : "";
}

Log open_read_only(const fs::path& pool) {
    OpenOptions options;
    options.read_only = true;
    return must(Log::open(pool, options));
}

// Reads a recovered log, appends to it, and verifies that the next open finds that record too.
State read_and_append(Log log, const fs::path& pool) {
    require_disk_path();
    const State state = state_of(log);
    const std::string payload = payload_of(state.end, 100);
    must(must(log.stream("wal")).append(std::as_bytes(std::span(payload))));
    must(log.close());
    Log again = open_read_only(pool);
    require(state_of(again).end == state.end + 1, "the record appended after recovery is lost");
    require(must(again.check()).empty(), "the check finds corruption");
    return state;
}

// A workload's log. It enters what it does in the history.
class Writer {
  public:
    Writer(const fs::path& pool, History& history)
        : log(must(Log::open(pool))), stream_(must(log.stream("wal"))), history_(history) {
        require_disk_path();
    }

    void append(size_t count, Durability durability = Durability::forced) {
        for (size_t i = 0; i < count; ++i) {
            const std::string payload = payload_of(lsns_.size(), kRecordBytes);
            const size_t operation = history_.begin("end " + std::to_string(lsns_.size() + 1));
            lsns_.push_back(must(
                stream_.append(std::as_bytes(std::span(payload)), {.durability = durability})));
            if (durability == Durability::forced) history_.acknowledge(operation);
        }
    }

    void release_all_but_last() {
        const size_t operation = history_.begin("released " + std::to_string(lsns_.size() - 1));
        must(log.release(log.services().front().service, lsns_.back()));
        history_.acknowledge(operation);
    }

    void acknowledge_size() {
        history_.acknowledge(history_.begin("pool_bytes " + std::to_string(log.pool_bytes())));
        history_.acknowledge(history_.begin("segments " + std::to_string(log.segments_total())));
    }

    Log log;

  private:
    Stream stream_;
    History& history_;
    std::vector<Lsn> lsns_;
};

class Disk : public testing::Test {
  protected:
    void SetUp() override {
        std::string name = fs::temp_directory_path() / "cinnabar-disk-test.XXXXXX";
        ASSERT_NE(::mkdtemp(name.data()), nullptr);
        root_ = name;
        fs::create_directory(root_ / "live");
        pool_ = root_ / "live/pool";
    }
    void TearDown() override { fs::remove_all(root_); }

    // Another stream takes all but a few segments, so a short workload reuses or exhausts them.
    void create_pool() {
        must(Log::create(pool_, kSmallPool));
        OpenOptions unsynced;  // The content at the start counts as durable anyway.
        unsynced.emulate = Emulate::byte;
        Log log = must(Log::open(pool_, unsynced));
        must(log.add_stream("wal", Writers::one));
        must(log.add_service("wal", "owner"));
        Stream ballast = must(log.add_stream("ballast", Writers::one));
        const std::vector<std::byte> zeros(kRecordBytes);
        while (log.segments_free() > kFreeSegments)
            must(ballast.append(zeros, {.durability = Durability::lazy}));
        must(ballast.append(zeros));
    }

    // A pool stores the absolute paths of its archive and its mirror. The workload's folder is
    // renamed at the end, so no recovery can reach the original files through those paths.
    void expect_clean(const std::function<void(History&)>& workload,
                      const std::function<std::string(const fs::path& folder)>& recover,
                      const crash::Oracle& oracle = judge) {
        crash::DirectoryOptions options;
        options.search_time_max = is_full_suite() ? 20s : 1s;
        options.search.recovery_time_max = 120s;
        options.search.violations_max = 1;
        options.search.seed = 1 + static_cast<uint64_t>(GTEST_FLAG_GET(random_seed));
        std::cout << "seed " << options.search.seed << " (--gtest_random_seed plus 1)\n";
        const crash::Test test = {
            .workload =
                [&](History& history) {
                    workload(history);
                    fs::rename(root_ / "live", root_ / "ended");
                },
            .recover_file =
                [&](const fs::path& copy) {
                    return recover(copy / (fs::exists(copy / "live") ? "live" : "ended"));
                },
            .check = oracle};
        const crash::Report report = must(crash::run_directory(root_, test, options));
        std::cout << report.text();
        EXPECT_TRUE(report.clean());
        EXPECT_EQ(report.workload_end, "");
        EXPECT_FALSE(report.stopped);
    }

    static std::string recover_pool(const fs::path& folder) {
        return digest_of(read_and_append(must(Log::open(folder / "pool")), folder / "pool"));
    }

    const DiskPath disk_path_;
    fs::path root_, pool_;
};

TEST_F(Disk, CreationLeavesNoPoolOrAWholeOne) {
    expect_clean(
        [&](History& history) {
            const size_t operation = history.begin("pool");
            must(Log::create(pool_, kSmallPool));
            history.acknowledge(operation);
        },
        [](const fs::path& folder) {
            if (!fs::exists(folder / "pool")) return "";
            Log log = must(Log::open(folder / "pool"));
            require(log.pool_bytes() == kPoolBytes, "the pool has the wrong size");
            must(log.add_stream("wal", Writers::one));
            read_and_append(std::move(log), folder / "pool");
            return "pool\n";
        },
        crash::prefix_of_appends());
}

TEST_F(Disk, AppendsAndLowWaterMarksSurviveTheReuseOfSegments) {
    create_pool();
    expect_clean(
        [&](History& history) {
            Writer writer(pool_, history);
            for (int round = 0; round < (is_full_suite() ? 10 : 3); ++round) {
                writer.append(8, Durability::lazy);
                writer.append(2);
                writer.release_all_but_last();
            }
            must(writer.log.close());
        },
        recover_pool);
}

TEST_F(Disk, GrowthKeepsRecordsAndIsDurable) {
    create_pool();
    expect_clean(
        [&](History& history) {
            Writer writer(pool_, history);
            writer.append(1);
            must(writer.log.grow(kPoolBytes + kPoolBytes / 8));
            writer.acknowledge_size();
            // These records do not fit into the old segments alone.
            writer.append((kFreeSegments + 2) * kSmallPool.segment_bytes / kRecordBytes,
                          Durability::lazy);
            writer.append(1);
        },
        recover_pool);
}

TEST_F(Disk, TheArchiveHasEveryReleasedRecord) {
    create_pool();
    const auto recover = [](const fs::path& folder) {
        Log log = must(Log::open(folder / "pool"));
        if (!log.archive().empty()) {
            // set_archive would create a lost archive again.
            require(fs::exists(folder / "archive") && !fs::is_empty(folder / "archive"),
                    "the pool names an archive that is lost");
            must(log.set_archive(folder / "archive"));
        }
        const State state = read_and_append(std::move(log), folder / "pool");
        require(state.oldest == 0, "released records are missing from the archive");
        return digest_of(state);
    };
    expect_clean(
        [&](History& history) {
            Writer writer(pool_, history);
            must(writer.log.set_archive(root_ / "live/archive"));
            for (int round = 0; round < (is_full_suite() ? 6 : 2); ++round) {
                writer.append(6, Durability::lazy);
                writer.append(1);
                writer.release_all_but_last();
            }
        },
        recover);
}

TEST_F(Disk, EachFileOfAMirroredPoolHasEveryAcknowledgedRecord) {
    create_pool();
    must(set_mirror(pool_, root_ / "live/mirror"));
    const auto recover = [](const fs::path& folder) {
        std::string digest;
        for (const char* name : {"pool", "mirror"}) {
            Log alone = open_read_only(folder / name);
            require(alone.report().mirror_error.has_value(), "the open has found the other file");
            digest += digest_of(state_of(alone));
        }
        must(set_mirror(folder / "pool", folder / "mirror"));
        return digest + recover_pool(folder);
    };
    expect_clean(
        [&](History& history) {
            Writer writer(pool_, history);
            writer.append(is_full_suite() ? 12 : 6);
            writer.release_all_but_last();
        },
        recover);
}

}  // namespace
}  // namespace cinnabar
