// All consumers of the read path agree on the records of a crashed or corrupted pool: recovery,
// readers, check, copy, salvage, restore and the repair from a mirror.
#include <cstdio>
#include <set>

#include "cinnabar/mirror.hpp"
#include "full_suite.hpp"
#include "log/anatomy.hpp"

namespace cinnabar::log_test {
namespace {

namespace fs = std::filesystem;
using Records = std::vector<Kept>;

class ReadPath : public LogTest {
  protected:
    static constexpr uint64_t kSegment = 8192;

    uint64_t draw(uint64_t below) { return random_() % below; }
    std::vector<std::byte> payload() {
        return pattern(random_(), draw(12) == 0 ? 3000 + draw(20'000) : 1 + draw(400));
    }

    void step(Log& log, Stream& stream, ServiceId service, bool may_force) {
        const Durability durability =
            may_force && draw(3) == 0 ? Durability::forced : Durability::lazy;
        const uint64_t choice = draw(may_force ? 20 : 16);
        if (choice < 12) {
            must(stream.append(payload(), {.durability = durability}));
        } else if (choice < 16) {
            const auto first = payload(), second = payload();
            const Bytes records[] = {first, second};
            const bool atomic = draw(2) == 0;
            if (atomic) atomic_batches_.insert(first);
            must(stream.append_batch(records, {.durability = durability, .atomic = atomic}));
        } else if (const auto all = read_all(stream); all.size() > 4) {
            const Lsn lsn = all[draw(all.size())].lsn;
            if (choice == 16) must(stream.carry_forward({&lsn, 1}));
            if (choice == 17) must(log.release(service, all[draw(all.size() / 2)].lsn));
            if (choice == 18) (void)stream.truncate_after(lsn);  // It refuses to lose a copy.
        }
    }

    // Leaves the files as a kill does, with a tail that was never forced.
    void write_and_kill(bool is_mirrored) {
        create(kSegment);
        std::vector<fs::path> files = {path_};
        if (is_mirrored) must(set_mirror(path_, files.emplace_back(folder_ / "mirror")));
        Log log = open();
        must(log.set_archive(folder_ / "archive"));
        Stream stream = must(log.add_stream("s", draw(2) == 0 ? Writers::one : Writers::many));
        const ServiceId service = must(log.add_service("s", "keeper"));
        must(stream.append(payload()));
        for (uint64_t steps = 10 + draw(60); steps-- > 0;) step(log, stream, service, true);
        for (uint64_t steps = draw(12); steps-- > 0;) step(log, stream, service, false);
        durable_ = stream.durable().value;
        for (const fs::path& file : files) fs::copy_file(file, file.string() + ".killed");
        must(log.close());
        for (const fs::path& file : files) fs::rename(file.string() + ".killed", file);
    }

    // Power loss takes lines that were not durable, and corruption any but the links.
    void spoil(const fs::path& file, bool is_corruption) {
        const Anatomy pool(file);
        const uint64_t begin =
            is_corruption ? pool.segments.begin()->first.second * pool.span() : durable_;
        const uint64_t lines = (pool.end.at("s") - begin) / kLine;
        for (uint64_t count = 1 + draw(3); count-- > 0 && lines != 0;) {
            const uint64_t lsn = begin + draw(lines) * kLine;
            if (lsn % pool.span() == 0) continue;
            if (is_corruption)
                flip_byte(file, pool.frame("s", lsn) + draw(kLine));
            else
                zero(file, pool.frame("s", lsn), kLine);
        }
    }

    // Destroys the link, both headers, or all of a segment. Returns whether its frames are left.
    bool spoil_segment(const fs::path& file) {
        const Anatomy pool(file);
        const uint64_t at =
            std::next(pool.segments.begin(), static_cast<ptrdiff_t>(draw(pool.segments.size())))
                ->second;
        const uint64_t choice = draw(3);
        if (choice == 0) flip_byte(file, at + format::kFramesOffset + draw(kLine));
        if (choice != 0) zero(file, at, choice == 1 ? format::kFramesOffset : kSegment);
        return choice != 2;
    }

    // The records up to the end, or up to the first error.
    Records records_in(const fs::path& file, const OpenOptions& options) const {
        Records records;
        Log log = must(Log::open(file, options));
        auto reader = must(log.stream("s")).read();
        while (const auto record = reader ? reader->next().value_or(std::nullopt) : std::nullopt)
            records.push_back({record->lsn, record->origin, record->previous, record->service,
                               record->kind, record->durability, copy_of(record->payload)});
        return records;
    }
    Records records_in(const fs::path& file) const { return records_in(file, read_only()); }

    void expect_all_have(const Records& expected) {
        EXPECT_TRUE(records_in(path_) == expected) << "a reader";
        must(copy_pool(path_, folder_ / "copy", {.runner = runner_}));
        must(restore_pool(path_, folder_ / "archive", folder_ / "restored",
                          {.runner = runner_, .allow_unproved = true}));
        EXPECT_FALSE(must(salvage_pool(path_, folder_ / "saved", {.runner = runner_})).gaps());
        for (const char* name : {"copy", "restored", "saved"})
            EXPECT_TRUE(records_in(folder_ / name, options()) == expected) << name;
        if (!expected.empty()) {
            const Lsn until = expected[draw(expected.size())].lsn;
            auto restored =
                restore_pool(path_, folder_ / "archive", folder_ / "part",
                             {.until = until, .runner = runner_, .allow_unproved = true});
            // Without an atomic batch at the low-water mark, the log would end below that mark.
            const bool is_refused = until == expected[0].lsn &&
                                    atomic_batches_.contains(expected[0].payload) && !restored &&
                                    restored.error().code == Errc::below_low_water;
            if (!is_refused) must(std::move(restored));
            const Records part = is_refused ? Records() : records_in(folder_ / "part");
            // A batch of two is left out if the LSN is that of its first record.
            const auto wanted =
                std::ranges::count_if(expected, [&](const Kept& one) { return one.lsn <= until; });
            ASSERT_TRUE(std::ssize(part) == wanted || std::ssize(part) == wanted - 1);
            EXPECT_TRUE(std::equal(part.begin(), part.end(), expected.begin()));
        }
        if (fs::exists(folder_ / "mirror")) must(repair_pool(path_));
        EXPECT_TRUE(records_in(path_, options()) == expected) << "recovery";
        EXPECT_TRUE(must(open(read_only()).check(runner_)).empty());
    }

    // Returns the salvaged records. `first` is the first corrupt frame, if frames were corrupted.
    Records expect_all_find(std::optional<Lsn> first, const Records& written) {
        const auto copied = copy_pool(path_, folder_ / "copy", {.runner = runner_});
        const auto restored =
            restore_pool(path_, folder_ / "archive", folder_ / "restored", {.runner = runner_});
        EXPECT_EQ(code_of(copied), Errc::corrupt);
        EXPECT_EQ(code_of(restored), Errc::corrupt);
        if (copied || restored) return {};
        EXPECT_EQ(restored.error().lsn, copied.error().lsn);
        EXPECT_FALSE(fs::exists(folder_ / "copy") || fs::exists(folder_ / "restored"));
        const auto gaps =
            gaps_of(must(salvage_pool(path_, folder_ / "saved", {.runner = runner_})), "s");
        if (first) {
            EXPECT_TRUE(!gaps.empty() && Lsn{gaps.front().begin} == first);
            EXPECT_EQ(std::ranges::count(gaps, copied.error().lsn.value().value, &Lost::begin), 1);
        }
        // A salvage keeps what a reader gets before the corruption, and invents nothing.
        Log salvaged = open_at(folder_ / "saved");
        Records saved = contents_of(must(salvaged.stream("s"))).records;
        for (const Kept& record : records_in(path_))
            EXPECT_EQ(std::ranges::count(saved, record), 1);
        for (const Kept& record : saved)
            EXPECT_TRUE(record.lsn != record.origin || std::ranges::count(written, record) == 1);
        return saved;
    }

    void play(uint64_t seed) {
        SCOPED_TRACE("seed " + std::to_string(seed));
        random_.seed(seed);
        atomic_batches_.clear();
        for (const auto& entry : fs::directory_iterator(folder_)) fs::remove_all(entry);
        runner_ = draw(2) == 0 ? BulkRunner() : log::runner_on(log::parallel_for);
        const bool is_mirrored = draw(4) == 0, is_corruption = draw(2) == 0;
        write_and_kill(is_mirrored);
        const Records written = records_in(path_);
        const fs::path file = is_mirrored && draw(2) == 0 ? folder_ / "mirror" : path_;
        const bool is_structural = is_corruption && draw(2) == 0;
        const bool has_all_frames = is_structural && spoil_segment(file);
        if (!is_structural) spoil(file, is_corruption);
        auto damage = must(open(read_only()).check(runner_));
        std::erase_if(damage, [](const Damage& one) { return one.repairable; });
        if (!damage.empty()) {
            ASSERT_TRUE(is_corruption && !is_mirrored) << log::words_of(damage.front());
            ++corrupt_;
            const auto first =
                is_structural ? std::nullopt : std::ranges::min(damage, {}, &Damage::lsn).lsn;
            const Records saved = expect_all_find(first, written);
            EXPECT_TRUE(!has_all_frames || saved == written);
            return;
        }
        const Records left = is_mirrored ? written : records_in(path_);
        ASSERT_TRUE(left.size() <= written.size() &&
                    std::equal(left.begin(), left.end(), written.begin()));
        if (left.size() < written.size()) {
            ++shortened_;
            EXPECT_TRUE(is_corruption || written[left.size()].lsn.value >= durable_);
        }
        expect_all_have(left);
    }

    std::mt19937_64 random_;
    BulkRunner runner_;
    std::set<std::vector<std::byte>> atomic_batches_;  // by their first records
    uint64_t durable_ = 0;
    int corrupt_ = 0;
    int shortened_ = 0;
};
INSTANTIATE_TEST_SUITE_P(Property, ReadPath,
                         ::testing::Values(Medium{"page", "/dev/shm", Emulate::no, true},
                                           kCacheLine),
                         medium_name);

TEST_P(ReadPath, AllConsumersAgreeOnACrashedOrCorruptedPool) {
    const char* const given = std::getenv("CINNABAR_SEED");
    const uint64_t first = given != nullptr  ? std::stoull(given)
                           : is_full_suite() ? std::random_device()()
                                             : 1;
    const uint64_t count = is_full_suite() ? 600 : 40;
    std::printf("%ju seeds from %ju\n", uintmax_t{count}, uintmax_t{first});
    for (uint64_t seed = first; seed < first + count && !HasFailure(); ++seed)
        ASSERT_NO_THROW(play(seed)) << "CINNABAR_SEED=" << seed;
    EXPECT_GT(corrupt_, 0);
    EXPECT_GT(shortened_, 0);
}

TEST_P(ReadPath, ARestoreEndsInAnAtomicBatchAtTheLowWaterMark) {
    play(884014638);
}

}  // namespace
}  // namespace cinnabar::log_test
