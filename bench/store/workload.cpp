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

// The first bytes of a value. The rest is filler.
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

// Returns the stamp of each key's value.
Result<std::vector<Stamp>> read_stamps(Store& store, uint32_t keys) {
    std::vector<Stamp> stamps(keys);
    uint64_t valid = 0, invalid = 0;
    const auto scanned = store.scan([&](std::string_view key, std::string_view value) {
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

std::string first_value() {
    std::string value;
    stamp_value(value, {});
    return value;
}

Draws::Draws(uint32_t keys, Distribution distribution) : keys_(keys), cycle_(kCycle) {
    CNB_CHECK(keys != 0 && keys % kThreadsMax == 0);
    std::mt19937_64 random(1);  // NOLINT(cert-msc32-c,cert-msc51-cpp): all runs use the same keys.
    std::vector<double> weights(distribution == Distribution::skewed ? keys : 0);
    for (size_t rank = 0; rank < weights.size(); ++rank)
        weights[rank] = std::pow(static_cast<double>(rank + 1), -0.99);
    std::ranges::shuffle(weights, random);
    std::discrete_distribution<uint32_t> skewed(weights.begin(), weights.end());
    std::uniform_int_distribution<uint32_t> uniform(0, keys - 1);
    for (Keys& drawn : cycle_) {
        for (auto next = drawn.begin(); next != drawn.end();) {
            *next = weights.empty() ? uniform(random) : skewed(random);
            if (std::find(drawn.begin(), next, *next) == next) ++next;
        }
        std::ranges::sort(drawn);
    }
}

Result<void> Workload::load(Store& store) const {
    constexpr size_t kKeysPerCommit = 256;
    const std::string value = first_value();
    std::vector<std::string> keys;
    for (uint32_t number = 0; number < draws_.keys(); ++number) {
        keys.push_back(key_of(number));
        if (keys.size() < kKeysPerCommit && number + 1 < draws_.keys()) continue;
        bench::throw_if_stopped();
        if (auto done = store.put(0, keys, value); !done) return done;
        keys.clear();
    }
    return {};
}

void Workload::begin_slice(unsigned threads, Sharing sharing) {
    CNB_CHECK(threads <= kThreadsMax);
    CNB_CHECK(sharing == Sharing::same_keys || std::has_single_bit(threads));
    const uint32_t slice = writers_.back().slice + 1;
    const uint32_t mask = sharing == Sharing::different_keys ? threads - 1 : 0;
    first_of_slice_ = static_cast<uint32_t>(writers_.size());
    for (unsigned thread = 0; thread < threads; ++thread)
        writers_.push_back({slice, mask, thread & mask, 0, {}});
}

Draws::Keys Workload::keys_of(uint32_t writer, uint32_t commit) const {
    constexpr uint64_t kSpread = 162'013;  // The writers start far apart in the cycle.
    Draws::Keys keys = draws_.at(writer * kSpread + commit);
    for (uint32_t& key : keys) key = (key & ~writers_[writer].own_mask) | writers_[writer].own_bits;
    return keys;
}

Result<void> Workload::commit(Store& store, unsigned thread) {
    const uint32_t index = first_of_slice_ + thread;
    Writer& writer = writers_[index];
    const auto [a, b, c, d] = keys_of(index, writer.commits);
    const std::array keys = {key_of(a), key_of(b), key_of(c), key_of(d)};
    stamp_value(writer.value, {index, writer.commits++});
    return store.put(thread, keys, writer.value);
}

double Workload::measure(Store& store, unsigned threads, Sharing sharing, uint64_t length_ns) {
    begin_slice(threads, sharing);
    return bench::measure_throughput(
        threads, length_ns, [&](unsigned thread) { value_of(commit(store, thread)); }, UINT32_MAX);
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
    for (const Stamp& stamp : *stamps) verdicts.push_back({0, stamp.writer == 0});
    for (uint32_t index = 1; index < writers_.size(); ++index) {
        const Writer& writer = writers_[index];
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
