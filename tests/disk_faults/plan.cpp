#include "plan.hpp"

#include <algorithm>
#include <array>
#include <cmath>
#include <sstream>

namespace cinnabar::disk_faults {

Random::Random(uint64_t seed, uint64_t sequence) {
    std::seed_seq words = {seed, seed >> 32, sequence};
    engine_.seed(words);
}

uint64_t Random::scaled(uint64_t low, uint64_t high) {
    const double ratio = static_cast<double>(high + 1) / static_cast<double>(low);
    const double exponent = static_cast<double>(between(0, 9999)) / 10000;
    return static_cast<uint64_t>(static_cast<double>(low) * std::pow(ratio, exponent));
}

Plan::Plan(uint64_t test_seed, uint64_t round, const std::filesystem::path& root)
    : folder(root / "round"), pool(folder / "pool") {
    Random random(test_seed, round);
    seed = random.between(0, UINT64_MAX - 1);
    if (random.one_in(4)) mirror = folder / "mirror";

    constexpr std::array kSegmentBytes = {64 * kKiB, 512 * kKiB, 2 * kMiB, 4 * kMiB};
    create.segment_bytes = kSegmentBytes.at(random.between(0, kSegmentBytes.size() - 1));
    create.pool_bytes = 4 * kMiB + std::max(8 * kMiB, 7 * create.segment_bytes);
    grown_bytes_max = create.pool_bytes + 40 * kMiB;
    if (random.one_in(3)) create.max_pool_bytes = grown_bytes_max;
    open.spare_segments = static_cast<uint32_t>(random.between(0, 4));
    if (random.one_in(6)) open.force_lazy_within = std::chrono::milliseconds(random.between(1, 20));

    for (size_t stream = 0, count = random.between(2, kStreamsMax); stream < count; ++stream) {
        streams.push_back(random.one_in(2) ? Writers::one : Writers::many);
        stream_of_writer.push_back(stream);
        if (streams.back() == Writers::many && random.one_in(2)) stream_of_writer.push_back(stream);
    }
    closes = !random.one_in(4);

    constexpr std::array kFaults = {Fault::block,    Fault::block,    Fault::block,
                                    Fault::shutdown, Fault::shutdown, Fault::full};
    fault = kFaults.at(random.between(0, kFaults.size() - 1));
    overwrites_in_place = random.one_in(4) || fault == Fault::block;
    before_fault = std::chrono::microseconds(random.between(0, 60'000));
    after_fault = std::chrono::microseconds(random.between(20'000, 70'000));
    is_transient = random.one_in(3) && fault != Fault::shutdown;
    remounts = random.one_in(2) || fault == Fault::shutdown;
    waits_for_write = !random.one_in(3);
}

std::string Plan::describe() const {
    constexpr std::array kFaults = {"failed block", "shutdown", "full disk"};
    std::ostringstream text;
    text << (is_transient ? "transient " : "") << kFaults.at(static_cast<size_t>(fault))
         << " after " << before_fault.count() << " us, " << stream_of_writer.size()
         << " writers on " << streams.size() << " streams, segments of "
         << create.segment_bytes / kKiB << " KiB" << (mirror.empty() ? "" : ", mirror")
         << (create.max_pool_bytes == 0 ? "" : ", automatic growth") << (closes ? "" : ", no close")
         << (remounts ? ", remount" : "");
    return text.str();
}

std::string stream_name(size_t stream) {
    return "stream" + std::to_string(stream);
}

std::string row_name(size_t row) {
    return "row" + std::to_string(row);
}

}  // namespace cinnabar::disk_faults
