// Large records and checkpoints: their bandwidth, their heap, and what they cost commits.
#include <malloc.h>

#include <algorithm>
#include <atomic>
#include <thread>
#include <vector>

#include "cinnabar/node.hpp"
#include "harness/throughput.hpp"
#include "service/cases.hpp"

namespace cinnabar::service_bench {

namespace {

constexpr uint64_t kLargeBytes = 64 * kMiB;
constexpr uint64_t kPieceBytes = 64 << 10;

// The most that the heap has grown at any call of look().
class HeapWatch {
  public:
    void look() { most_ = std::max(most_, in_use()); }
    double mebibytes() const { return static_cast<double>(most_ - before_) / kMiB; }

  private:
    static size_t in_use() {
        const struct mallinfo2 heap = ::mallinfo2();
        return heap.uordblks + heap.hblkhd;
    }
    const size_t before_ = in_use();
    size_t most_ = before_;
};

// Returns MiB/s.
double bandwidth_of(const std::function<void()>& write) {
    const auto start = Clock::now();
    write();
    return static_cast<double>(kLargeBytes) / kMiB / seconds_since(start);
}

// A stream whose segments have all been used, and that releases each 64 MiB.
class Recycled {
  public:
    explicit Recycled(const Place& place)
        : log_(value_of(
              Log::open(place.create("records", {.pool_bytes = 2 * kLargeBytes}), place.options))),
          stream_(value_of(log_.add_stream("s", Writers::many))),
          service_(value_of(log_.add_service("s", "bench"))) {
        for (int i = 0; i < 2; ++i) small_records();
    }

    Stream& stream() { return stream_; }
    Bytes bytes() const { return bytes_; }

    double timed(const std::function<void()>& write) {
        value_of(log_.release(service_, stream_.durable()));
        return bandwidth_of(write);
    }
    // They are written in the faster way: forced on persistent memory, and with one sync on a disk.
    double small_records() {
        return timed([this] {
            Lsn last;
            for (uint64_t at = 0; at < kLargeBytes; at += kPieceBytes)
                last = value_of(stream_.append(bytes().subspan(at, kPieceBytes),
                                               {.durability = small_durability_}));
            value_of(stream_.force(last));
        });
    }

  private:
    Log log_;
    Stream stream_;
    ServiceId service_;
    const std::vector<std::byte> bytes_ = std::vector<std::byte>(kLargeBytes, std::byte{7});
    const Durability small_durability_ =
        log_.medium().domain == Domain::page ? Durability::lazy : Durability::forced;
};

class Keeper : public Service {
  public:
    Keeper() : Service("keeper", ServiceClass::two_phase, Keeps::records) {}

    void write_checkpoint(Bytes source, uint64_t bytes, HeapWatch* heap = nullptr) {
        CheckpointWriter writer = value_of(begin_checkpoint({}));
        for (uint64_t at = 0; at < bytes; at += kPieceBytes) {
            value_of(writer.write(source.subspan(at % source.size(), kPieceBytes)));
            if (heap != nullptr) heap->look();
        }
        value_of(writer.finish());
    }

    // Commits while `goes_on` holds, and returns a percentile in microseconds.
    double commit_time(Node& node, size_t percentile, const std::function<bool()>& goes_on) {
        const std::vector<std::byte> record(64);
        std::vector<double> times;
        do {
            const auto start = Clock::now();
            Transaction transaction = node.begin();
            value_of(value_of(enter(transaction.tid())).append(record));
            value_of(transaction.commit());
            times.push_back(seconds_since(start) * 1e6);
        } while (goes_on());
        std::ranges::sort(times);
        return times[(times.size() - 1) * percentile / 100];
    }

  private:
    void end(const Tid&, Ending) override {}
};

}  // namespace

void large_records(const Place& place) {
    Recycled pool(place);
    const auto reference = [&] { return pool.small_records(); };
    const auto in_pieces = [&](HeapWatch* heap) {
        RecordWriter writer = value_of(pool.stream().begin_record());
        for (uint64_t at = 0; at < kLargeBytes; at += kPieceBytes) {
            value_of(writer.write(pool.bytes().subspan(at, kPieceBytes)));
            if (heap != nullptr) heap->look();
        }
        value_of(writer.finish());
    };
    compare(
        place, "64 MiB record, against 64 KiB records", "MiB/s",
        [&] { return pool.timed([&] { value_of(pool.stream().append(pool.bytes())); }); },
        reference);
    compare(
        place, "64 MiB record in pieces, against 64 KiB records", "MiB/s",
        [&] { return pool.timed([&] { in_pieces(nullptr); }); }, reference);
    HeapWatch heap;
    pool.timed([&] { in_pieces(&heap); });
    Reader reader = value_of(pool.stream().read());
    for (Bytes piece = value_of(reader.next_in_pieces()).value().payload; !piece.empty();
         piece = value_of(reader.next_piece()))
        heap.look();
    report(place, "heap to write and read it in pieces", "MiB", heap.mebibytes());
}

void checkpoints(const Place& place) {
    constexpr uint64_t kStateBytes = 200 * kMiB;
    Recycled records(place);
    Keeper keeper;
    const auto node = value_of(Node::open(place.create("node", {.pool_bytes = 3 * kStateBytes}),
                                          {.log = place.options, .services = {&keeper}}));
    bench::warm_up(3, [&](uint64_t) { keeper.write_checkpoint(records.bytes(), kStateBytes); });
    compare(
        place, "64 MiB checkpoint, against 64 KiB records", "MiB/s",
        [&] {
            return bandwidth_of([&] { keeper.write_checkpoint(records.bytes(), kLargeBytes); });
        },
        [&] { return records.small_records(); });
    HeapWatch heap;
    keeper.write_checkpoint(records.bytes(), kLargeBytes, &heap);
    report(place, "heap to write it", "MiB", heap.mebibytes());

    const auto during = [&](size_t percentile) {
        std::atomic<bool> is_written{false};
        const std::jthread writer([&] {
            keeper.write_checkpoint(records.bytes(), kStateBytes);
            is_written = true;
        });
        return keeper.commit_time(*node, percentile, [&] { return !is_written; });
    };
    const auto without = [&] {
        const auto start = Clock::now();
        return keeper.commit_time(*node, 99, [&] { return seconds_since(start) < 0.1; });
    };
    compare(
        place, "commit p99 during a 200 MiB checkpoint, against without", "us",
        [&] { return during(99); }, without);
    const bench::Case longest{"the longest commit during it", [&] { return during(100) / 1e3; }};
    report(place, longest.name, "ms",
           bench::median(place.run.interleave(longest.name, {longest}, {7}).of(longest.name)));
}

}  // namespace cinnabar::service_bench
