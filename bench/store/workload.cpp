#include "store/workload.hpp"

#include <algorithm>
#include <bit>
#include <cmath>
#include <cstring>
#include <optional>
#include <random>

#include "base/check.hpp"
#include "harness/errors.hpp"
#include "harness/stop.hpp"
#include "harness/throughput.hpp"

namespace cinnabar::store_bench {
namespace {

constexpr uint64_t kSpread = 162'013;  // The threads start far apart in the cycle of draws.
constexpr uint32_t kHotKey = 0;

// The first bytes of a value. The rest is filler. A loaded value has the writer 0, and its `commit`
// is the number of its increments.
struct Stamp {
    uint32_t writer = 0;
    uint32_t commit = 0;
};

void stamp_value(std::string& value, Stamp stamp) {
    value.resize(kValueBytes, 'v');
    std::memcpy(value.data(), &stamp, sizeof stamp);
}

std::optional<Stamp> stamp_in(std::string_view value) {
    if (value.size() != kValueBytes || value.find_first_not_of('v', sizeof(Stamp)) != value.npos)
        return std::nullopt;
    Stamp stamp;
    std::memcpy(static_cast<void*>(&stamp), value.data(), sizeof stamp);
    return stamp;
}

void increment(std::string& value) {
    if (const std::optional<Stamp> stamp = stamp_in(value))
        stamp_value(value, {stamp->writer, stamp->commit + 1});
}

// Returns the stamp of each key's value.
Result<std::vector<Stamp>> read_stamps(Store& store, uint32_t keys) {
    std::vector<Stamp> stamps(keys);
    uint64_t valid = 0, invalid = 0;
    const auto scanned = store.scan(0, [&](std::string_view key, std::string_view value) {
        uint64_t number = 0;
        for (const char byte : key) number = number << 8 | static_cast<uint8_t>(byte);
        const std::optional<Stamp> stamp = stamp_in(value);
        const bool is_valid = key.size() == kKeyBytes && number < keys && stamp;
        if (is_valid) stamps[number] = *stamp;
        ++(is_valid ? valid : invalid);
    });
    if (!scanned) return fail(scanned.error());
    if (valid == keys && invalid == 0) return stamps;
    return fail(Errc::corrupt, "the store holds " + std::to_string(valid) + " of " +
                                   std::to_string(keys) + " keys, and " + std::to_string(invalid) +
                                   " entries that were never written");
}

}  // namespace

std::string key_of(uint32_t number) {
    const auto bytes = std::bit_cast<std::array<char, kKeyBytes>>(__builtin_bswap64(number));
    return {bytes.data(), bytes.size()};
}

Draws::Draws(uint32_t keys, Distribution distribution)
    : keys_(keys), cycle_(kCycle), singles_(4 * kCycle) {
    CNB_CHECK(keys != 0 && keys % kThreadsMax == 0);
    std::mt19937_64 random(1);  // NOLINT(cert-msc32-c,cert-msc51-cpp): all runs use the same keys.
    std::vector<double> weights(distribution == Distribution::skewed ? keys : 0);
    for (size_t rank = 0; rank < weights.size(); ++rank)
        weights[rank] = std::pow(static_cast<double>(rank + 1), -0.99);
    std::ranges::shuffle(weights, random);
    std::discrete_distribution<uint32_t> skewed(weights.begin(), weights.end());
    std::uniform_int_distribution<uint32_t> uniform(0, keys - 1);
    const auto draw = [&] { return weights.empty() ? uniform(random) : skewed(random); };
    for (Keys& drawn : cycle_) {
        for (auto next = drawn.begin(); next != drawn.end();) {
            *next = draw();
            if (std::find(drawn.begin(), next, *next) == next) ++next;
        }
        std::ranges::sort(drawn);
    }
    std::ranges::generate(singles_, draw);
}

Result<void> Workload::load(Store& store) const {
    constexpr size_t kKeysPerCommit = 4096;
    constexpr uint64_t kPrime = 2'654'435'761;  // Its multiples visit each key once.
    std::string value;
    stamp_value(value, {});
    std::vector<std::string> keys;
    for (uint32_t number = 0; number < draws_.keys(); ++number) {
        keys.push_back(key_of(static_cast<uint32_t>(number * kPrime % draws_.keys())));
        if (keys.size() < kKeysPerCommit && number + 1 < draws_.keys()) continue;
        bench::throw_if_stopped();
        if (auto done = store.put(0, keys, value); !done) return done;
        keys.clear();
    }
    return {};
}

void Workload::begin_slice(const Slice& slice) {
    CNB_CHECK(slice.threads <= kThreadsMax);
    CNB_CHECK(slice.sharing == Sharing::same_keys || std::has_single_bit(slice.threads));
    const uint32_t number = writers_.back().slice + 1;
    const uint32_t mask = slice.sharing == Sharing::different_keys ? slice.threads - 1 : 0;
    first_of_slice_ = static_cast<uint32_t>(writers_.size());
    for (unsigned thread = 0; thread < slice.threads; ++thread)
        writers_.push_back({number, slice.mix, mask, thread & mask});
}

Draws::Keys Workload::keys_of(uint32_t writer, uint32_t commit) const {
    const uint64_t position = writer * kSpread + commit;
    Draws::Keys keys = {};
    if (writers_[writer].mix == Mix::four_puts)
        keys = draws_.at(position);
    else
        keys.fill(draws_.single_at(position));
    for (uint32_t& key : keys) key = (key & ~writers_[writer].own_mask) | writers_[writer].own_bits;
    return keys;
}

bool Workload::can_hold(uint32_t key, std::string_view value) const {
    const std::optional<Stamp> stamp = stamp_in(value);
    if (!stamp || stamp->writer >= writers_.size()) return false;
    return stamp->writer == 0 || std::ranges::count(keys_of(stamp->writer, stamp->commit), key) > 0;
}

Result<void> Workload::commit(Store& store, unsigned thread) {
    const uint32_t index = first_of_slice_ + thread;
    Writer& writer = writers_[index];
    const uint32_t commit = writer.commits++;
    if (writer.mix == Mix::hot_key) return store.update(thread, key_of(kHotKey), increment);
    const auto [a, b, c, d] = keys_of(index, commit);
    const std::array keys = {key_of(a), key_of(b), key_of(c), key_of(d)};
    stamp_value(writer.value, {index, commit});
    return store.put(thread, {keys.data(), writer.mix == Mix::four_puts ? keys.size() : 1},
                     writer.value);
}

Result<void> Workload::read(Store& store, unsigned thread) {
    constexpr uint64_t kReadsPerCheck = 64;  // The full check takes about as long as a fast read.
    const uint32_t index = first_of_slice_ + thread;
    Writer& reader = writers_[index];
    const uint32_t key = draws_.single_at(index * kSpread + kSpread / 2 + reader.reads);
    if (auto done = store.get(thread, key_of(key), reader.value); !done) return done;
    const bool is_sampled = reader.reads++ % kReadsPerCheck == 0;
    if (is_sampled ? can_hold(key, reader.value) : reader.value.size() == kValueBytes) return {};
    return fail(Errc::corrupt,
                "a read of key " + std::to_string(key) + " found a value that it never had");
}

Result<void> Workload::scan(Store& store, unsigned thread) const {
    uint64_t rows = 0;
    const auto count = [&](std::string_view, std::string_view value) {
        if (value.size() == kValueBytes && value.back() == 'v') ++rows;
    };
    if (auto done = store.scan(thread, count); !done || rows == draws_.keys()) return done;
    return fail(Errc::corrupt, "a scan found " + std::to_string(rows) + " of " +
                                   std::to_string(draws_.keys()) + " rows");
}

double Workload::measure(Store& store, const Slice& slice, uint64_t length_ns) {
    // A step of YCSB has 20 transactions, so that reading the clock does not weigh on fast reads.
    const unsigned reads = slice.mix == Mix::ycsb_b ? 19 : slice.mix == Mix::ycsb_c ? 20 : 0;
    const unsigned commits = slice.mix == Mix::ycsb_c ? 0 : 1;
    const auto step = [&](unsigned thread) {
        for (unsigned done = 0; done < reads; ++done) value_of(read(store, thread));
        if (commits != 0) value_of(commit(store, thread));
    };
    begin_slice(slice);
    return (reads + commits) *
           bench::measure_throughput(slice.threads, length_ns, step, UINT32_MAX);
}

Result<void> Workload::check(Store& store) const {
    const auto stamps = read_stamps(store, draws_.keys());
    if (!stamps) return fail(stamps.error());
    struct Verdict {
        uint32_t slice = 0;  // The last one that wrote the key so far.
        bool is_right = false;
    };
    std::vector<Verdict> verdicts;
    verdicts.reserve(stamps->size());
    for (const Stamp& stamp : *stamps)
        verdicts.push_back({0, stamp.writer == 0 && stamp.commit == 0});
    uint32_t increments = 0;
    for (uint32_t index = 1; index < writers_.size(); ++index) {
        const Writer& writer = writers_[index];
        if (writer.mix == Mix::hot_key) {
            increments += writer.commits;
            verdicts[kHotKey].is_right = (*stamps)[kHotKey].commit == increments;
            continue;
        }
        for (uint32_t commit = 0; commit < writer.commits; ++commit) {
            for (const uint32_t key : keys_of(index, commit)) {
                const Stamp& held = (*stamps)[key];
                if (held.writer == index || verdicts[key].slice < writer.slice)
                    verdicts[key] = {writer.slice, held.writer == index && held.commit == commit};
            }
        }
    }
    const auto wrong = std::ranges::find(verdicts, false, &Verdict::is_right);
    if (wrong == verdicts.end()) return {};
    return fail(Errc::corrupt, "key " + std::to_string(wrong - verdicts.begin()) +
                                   " does not have the value that was committed last");
}

Result<void> Workload::check_and_recover(std::unique_ptr<Store> store, OpenStore open,
                                         const Site& site) const {
    if (auto right = check(*store); !right) return right;
    store.reset();
    return open(site)
        .and_then([&](const std::unique_ptr<Store>& recovered) { return check(*recovered); })
        .map_error([](Error error) {
            error.message = "after recovery, " + error.message;
            return error;
        });
}

}  // namespace cinnabar::store_bench
