// Each allocation of a workload fails in turn. This program replaces operator new for that.
#include <map>

#include "log/failing_new.hpp"
#include "log/fixture.hpp"

namespace cinnabar::log_test {
namespace {

// Makes calls of the log, of which one allocation fails, and remembers what they acknowledged.
class Workload {
  public:
    Workload(Log& log, size_t failing_allocation)
        : log_(log),
          stream_(must(log.add_stream("s", Writers::many, Reserve::yes))),
          service_(must(log.add_service("s", "service"))),
          left_(failing_allocation) {}

    // Returns whether an allocation has failed.
    bool run() {
        for (uint64_t i = 0; i < 40; ++i) append(i, 700);  // The ring of segments grows.
        append(40, 9000);
        append_in_pieces(41);
        append_batch(42);
        Lsn lsn = append(43, 50);
        const bool has_callback = attempt([&] {
            const Lsn lazy_lsn = must(stream_.append(small_, lazy()));
            must(stream_.on_durable(lazy_lsn, [this](const Result<Lsn>&) { ++callbacks_; }));
        });
        lsn = std::max(lsn, append(44, 50));
        if (attempt([&] { must(stream_.truncate_after(lsn)); })) append(45, 50);
        const Lsn mark = nth_record(30);
        attempt([&] { must(log_.release(service_, mark)); });
        std::erase_if(records_, [&](const auto& record) { return record.first < mark.value; });

        // A hole before this record would make its force wait forever.
        const Lsn last = must(stream_.append(small_, lazy()));
        EXPECT_EQ(stream_.published(), stream_.appended());
        if (stream_.published() == stream_.appended()) must(stream_.force(last));
        EXPECT_EQ(callbacks_, has_callback ? 1 : 0);
        return left_ == 0;
    }

    void expect_records_in(const Stream& stream) const {
        std::map<uint64_t, std::vector<std::byte>> found;
        for (Read& read : read_all(stream)) found[read.lsn.value] = std::move(read.payload);
        for (const auto& [lsn, payload] : records_) ASSERT_EQ(found[lsn], payload) << lsn;
    }

  private:
    // Returns false if `call` has thrown std::bad_alloc.
    template <class Call>
    bool attempt(const Call& call) {
        bool has_returned = true;
        allocations_until_failure = left_;
        try {
            call();
        } catch (const std::bad_alloc&) {
            has_returned = false;
        }
        left_ = std::exchange(allocations_until_failure, 0);
        return has_returned;
    }

    Lsn append(uint64_t number, size_t length) {
        const auto payload = pattern(number, length);
        Lsn lsn;
        if (attempt([&] { lsn = must(stream_.append(payload)); })) records_[lsn.value] = payload;
        return lsn;
    }

    void append_in_pieces(uint64_t number) {
        const auto payload = pattern(number, 9000);
        Lsn lsn;
        const bool is_written = attempt([&] {
            RecordWriter writer = must(stream_.begin_record());
            must(writer.write(Bytes(payload).first(5000)));
            must(writer.write(Bytes(payload).subspan(5000)));
            lsn = must(writer.finish());
        });
        if (is_written) records_[lsn.value] = payload;
    }

    void append_batch(uint64_t number) {
        const auto payload = pattern(number, 800);
        const std::vector<Bytes> records(8, payload);
        std::vector<Lsn> lsns(records.size());
        if (attempt([&] { must(stream_.append_batch(records, {.atomic = true}, lsns)); }))
            for (const Lsn lsn : lsns) records_[lsn.value] = payload;
    }

    Lsn nth_record(int index) const { return Lsn{std::next(records_.begin(), index)->first}; }

    Log& log_;
    Stream stream_;
    const ServiceId service_;
    const std::vector<std::byte> small_ = pattern(99, 20);
    std::map<uint64_t, std::vector<std::byte>> records_;
    size_t left_;
    int callbacks_ = 0;
};

// The page domain is on tmpfs too, because each round has many forces.
class FailingAllocation : public LogTest {};
INSTANTIATE_TEST_SUITE_P(Log, FailingAllocation,
                         testing::Values(kCacheLine, Medium{"page", "/dev/shm", Emulate::no}),
                         medium_name);

TEST_P(FailingAllocation, LeavesTheStreamWritableAndLosesNothing) {
    size_t failing = 0;
    for (bool has_failed = true; has_failed && !HasFailure();) {
        SCOPED_TRACE("allocation " + std::to_string(++failing));
        std::filesystem::remove(path_);
        create();
        Log log = open();
        Workload workload(log, failing);
        has_failed = workload.run();
        Log recovered = open_at(as_killed(log));
        EXPECT_TRUE(must(recovered.check()).empty());
        workload.expect_records_in(must(recovered.stream("s")));
        std::filesystem::remove(folder_ / ("killed" + std::to_string(failing)));
    }
    EXPECT_GT(failing, 20U);
}

}  // namespace
}  // namespace cinnabar::log_test
