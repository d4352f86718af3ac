// Fuzzes the bytes of a pool. The input is a list of edits to a valid pool, after which the
// checksums may be recomputed, so that the code after the checks is reached too. Each image is
// parsed in memory, and some are also read, written, copied or salvaged as files.
//
// libpmemobj's own bytes are edited too, except before a write.
#include <algorithm>
#include <cstring>
#include <string>
#include <vector>

#include "base/crc32c.hpp"
#include "cinnabar/copy.hpp"
#include "format/codec.hpp"
#include "log/backup/survey.hpp"
#include "log/recovery/scan.hpp"
#include "pool/catalogue/find_catalogue.hpp"
#include "pool/catalogue/tables.hpp"
#include "support.hpp"

namespace cinnabar::fuzz {
namespace {

using format::kLineBytes;

constexpr uint64_t kSegmentBytes = 8192;
constexpr uint32_t kEditedSegments = 24;

// Writes two streams with pads, a released segment, a relocated record and a lazy tail.
void fill(Log& log) {
    Stream first = must(log.add_stream("first", Writers::one));
    Stream second = must(log.add_stream("second", Writers::many, Reserve::yes));
    const ServiceId service = must(log.add_service("first", "service"));
    const Lsn oldest = must(first.append(bytes_of("oldest"), {.service = service}));
    for (size_t i = 0; i < 14; ++i)
        must(first.append(bytes_of(std::string(100 + 130 * i, '\0')), {.previous = oldest}));
    must(first.carry_forward({&oldest, 1}));
    must(log.release(service, first.oldest_end()));
    for (size_t i = 0; i < 8; ++i)
        must(second.append(bytes_of(std::string(1 + 250 * i, '\0')),
                           {.durability = i < 5 ? Durability::forced : Durability::lazy}));
}

class Image {
  public:
    explicit Image(std::string bytes)
        : bytes_(std::move(bytes)), found_(pool::find_catalogue(bytes_of(bytes_)).value()) {}

    const std::string& bytes() const { return bytes_; }

    // Returns the offsets of the lines that are not zero, and of the lines after them.
    std::vector<size_t> used_lines(bool with_libpmemobj) const {
        std::vector<size_t> lines;
        bool follows_data = false;
        for (size_t at = with_libpmemobj ? 0 : found_.offset; at < segment_at(kEditedSegments);
             at += kLineBytes) {
            const bool is_ours =
                at >= segment_at(0) ||
                (at >= found_.offset && at < found_.offset + sizeof(format::Catalogue));
            const bool has_data = !format::all_zero(&bytes_of(bytes_)[at], kLineBytes);
            // Of libpmemobj's thousands of lanes, the first few stand for all.
            const bool is_lane = at >= 3 * format::kPageBytes && at < (3U << 20);
            if ((has_data || follows_data) && (is_ours || (with_libpmemobj && !is_lane)))
                lines.push_back(at);
            follows_data = has_data;
        }
        return lines;
    }

    void edit(FuzzedDataProvider& input, const std::vector<size_t>& lines) {
        const auto pick = [&] {
            return lines[input.ConsumeIntegralInRange<size_t>(0, lines.size() - 1)];
        };
        const size_t line = pick();
        const auto choice = input.ConsumeIntegral<uint8_t>();
        const size_t at = line + choice % kLineBytes;
        const size_t word = at / 8 * 8;
        switch (choice / kLineBytes) {
            case 0: put(at, input.ConsumeIntegral<uint8_t>()); break;
            case 1: put(word, input.ConsumeIntegral<uint64_t>()); break;
            case 2:
                put(word, get<uint64_t>(word) +
                              kLineBytes * static_cast<uint64_t>(input.ConsumeIntegral<int8_t>()));
                break;
            default: std::memmove(&bytes_[line], &bytes_[pick()], kLineBytes);
        }
    }

    void recompute_checksums() {
        const format::PoolId& id = found_.superblock.pool_id;
        auto catalogue = get<format::Catalogue>(found_.offset);
        catalogue.superblock_a.sum = format::superblock_sum(catalogue.superblock_a);
        catalogue.superblock_b = catalogue.superblock_a;
        catalogue.medium.sum = format::row_sum(id, catalogue.medium);
        for (format::StreamRow& row : catalogue.streams)
            if (row.stream != 0) row.sum = format::row_sum(id, row);
        for (format::ServiceRow& row : catalogue.services)
            if (row.stream != 0) row.sum = format::row_sum(id, row);
        const auto seal = [&](format::RegisterLine& line, format::RegisterRole role, uint32_t row) {
            for (format::RegisterSlot& slot : line.slot)
                if (slot.sum != 0)
                    slot = format::register_slot(id, format::register_key(role, row), slot.value);
        };
        seal(catalogue.generation_ceiling, format::RegisterRole::generation_ceiling, 0);
        seal(catalogue.last_stream, format::RegisterRole::last_stream, 0);
        for (uint32_t row = 0; row < format::kServiceRows; ++row)
            seal(catalogue.marks[row], format::RegisterRole::mark, row);
        put(found_.offset, catalogue);
        for (uint32_t segment = 0; segment < kEditedSegments; ++segment) seal_segment(segment);
    }

    // Runs the parsers of recovery and salvage over the segments that can have been edited.
    void parse() {
        pool::Space space;
        space.base = reinterpret_cast<std::byte*>(bytes_.data());
        space.catalogue = reinterpret_cast<format::Catalogue*>(space.base + found_.offset);
        space.id = found_.superblock.pool_id;
        space.segment_bytes = kSegmentBytes;
        for (uint32_t segment = 0; segment < kEditedSegments; ++segment)
            space.segments.push_back(space.base + segment_at(segment));
        const auto in_turn = [](size_t count, const auto& task) {
            for (size_t i = 0; i < count; ++i) task(i);
        };
        (void)pool::find_catalogue(bytes_of(bytes_));
        (void)log::survey_for_salvage(space, in_turn);
        if (pool::check_tables(space, "pool")) (void)log::scan_pool(space, in_turn);
    }

  private:
    template <class T>
    T get(size_t at) const {
        T value;
        std::memcpy(&value, &bytes_[at], sizeof value);
        return value;
    }
    template <class T>
    void put(size_t at, const T& value) {
        std::memcpy(&bytes_[at], &value, sizeof value);
    }
    size_t segment_at(uint32_t segment) const {
        return found_.superblock.extents[0].file_offset + segment * kSegmentBytes;
    }

    void seal_segment(uint32_t segment) {
        const format::PoolId& id = found_.superblock.pool_id;
        const size_t base = segment_at(segment);
        const uint64_t generation = get<format::SegmentHeader>(base).generation;
        if (generation == 0) return;
        for (const size_t offset : format::kHeaderOffset)
            put(base + offset, format::segment_header(id, segment, generation));
        const uint32_t seed = format::frame_seed(id, segment, generation);
        for (size_t at = base + format::kFramesOffset; at < base + kSegmentBytes;) {
            const auto header = get<format::FrameHeader>(at);
            const uint64_t size = format::padded_bytes(header.payload_bytes());
            if (header.generation == 0 || at + size > base + kSegmentBytes) return;
            put(at + offsetof(format::FrameHeader, checksum),
                format::frame_sum(seed, &bytes_of(bytes_)[at],
                                  format::summed_bytes(header.type(), size)));
            at += size;
        }
    }

    std::string bytes_;
    pool::FoundCatalogue found_;
};

struct Seed {
    explicit Seed(bool is_closed) : image(make(is_closed)) {}

    static std::string make(bool is_closed) {
        const std::filesystem::path path = scratch("seed");
        must(Log::create(path, {.pool_bytes = 8 << 20, .segment_bytes = kSegmentBytes}));
        Log log = must(Log::open(path, emulated()));
        fill(log);
        if (is_closed) must(log.close());
        return read_file(path);
    }

    Image image;
    std::vector<size_t> own_lines = image.used_lines(false);
    std::vector<size_t> all_lines = image.used_lines(true);
};

void read_all(Log& log) {
    (void)log.check();
    (void)log.services();
    for (const StreamInfo& info : log.streams()) {
        auto stream = log.stream(info.name);
        if (!stream) continue;
        auto reader = stream->read();
        while (reader) {
            const auto record = reader->next();
            if (!record && record.error().code == Errc::gap) continue;
            if (!record || !*record) break;
            (void)crc32c(0, (*record)->payload.data(), (*record)->payload.size());
            (void)stream->locate((*record)->origin);
        }
    }
}

void write_some(Log& log) {
    for (const StreamInfo& info : log.streams())
        if (auto stream = log.stream(info.name))
            for (int i = 0; i < 6; ++i) (void)stream->append(bytes_of(std::string(1500, 'x')));
    for (const ServiceInfo& service : log.services())
        if (const auto stream = log.stream(service.stream))
            (void)log.release(service.service, stream->durable());
    (void)log.add_stream("third", Writers::one);
}

void run(FuzzedDataProvider& input) {
    static const Seed seeds[] = {Seed(true), Seed(false)};
    enum Operation : uint8_t { read, write, copy, salvage };
    const auto choice = input.ConsumeIntegral<uint8_t>();
    const auto operation = static_cast<Operation>(choice % 4);
    const Seed& seed = seeds[choice / 4 % 2];
    static Image image = seed.image;  // Its memory is reused.
    image = seed.image;
    while (input.remaining_bytes() > 0)
        image.edit(input, operation == write ? seed.own_lines : seed.all_lines);
    const bool is_forged = choice / 8 % 4 != 0;
    if (is_forged) image.recompute_checksums();

    image.parse();
    // Opening a pool takes as long as many inputs. A replayed input is the first.
    static uint64_t inputs = 0;
    if (inputs++ % 32 != 0) return;
    const std::filesystem::path path = scratch("pool");
    write_file(path, image.bytes());
    if (choice >= 248) std::filesystem::resize_file(path, image.bytes().size() - 4 * kSegmentBytes);
    if (operation == read || operation == write) {
        auto log = Log::open(path, operation == read ? read_only() : emulated());
        if (log && operation == write) write_some(*log);
        if (log) read_all(*log);
        return;
    }
    const std::filesystem::path to = scratch("copy");
    const CopyOptions options{.pool_bytes = image.bytes().size()};
    if (!(operation == copy ? copy_pool(path, to, options) : salvage_pool(path, to, options)))
        return;
    // A copy repeats what a forged checksum vouches for. Otherwise it must be sound.
    auto log = Log::open(to, read_only());
    CNB_CHECK(is_forged || (log && log->report().clean()));
    if (log) read_all(*log);
}

}  // namespace
}  // namespace cinnabar::fuzz

// NOLINTNEXTLINE(readability-identifier-naming): libFuzzer prescribes the name.
extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
    FuzzedDataProvider input(data, size);
    cinnabar::fuzz::run(input);
    return 0;
}
