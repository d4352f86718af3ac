// Appends and commits of cinnabar, blocking or in flight.
#include <sys/eventfd.h>

#include <atomic>
#include <map>
#include <memory>
#include <vector>

#include "cinnabar/logged_state.hpp"
#include "disk/contenders.hpp"
#include "os/file.hpp"

namespace cinnabar::disk_bench {

namespace {

// An event loop that starts a new operation for each one that has completed.
class Window {
  public:
    // Any thread may call it.
    void complete(bool has_succeeded) {
        if (!has_succeeded) has_failed_ = true;
        // The loop takes all completions at once, so only the first one has to wake it.
        if (completed_++ == 0) ::eventfd_write(event_.get(), 1);
    }

    double run(const Load& load, const std::function<Result<void>()>& start) {
        const uint64_t begin_ns = bench::Clock::monotonic_ns();
        uint64_t started = 0, in_flight = 0;
        Result<void> all;  // After a failure, the operations in flight must still complete.
        for (;;) {
            const bool goes_on = bench::Clock::monotonic_ns() - begin_ns < kSliceNs &&
                                 started + load.in_flight <= load.operations_max();
            while (goes_on && all && in_flight < load.in_flight)
                if (all = start(); all) ++started, ++in_flight;
            if (in_flight == 0) break;
            eventfd_t count = 0;
            if (::eventfd_read(event_.get(), &count) == 0) in_flight -= completed_.exchange(0);
        }
        value_of(all);
        if (has_failed_) throw_error(Errc::io, "an operation in flight has failed");
        return static_cast<double>(started) * 1e9 /
               static_cast<double>(bench::Clock::monotonic_ns() - begin_ns);
    }

  private:
    os::Descriptor event_{::eventfd(0, EFD_CLOEXEC)};
    std::atomic<uint64_t> completed_{0};
    std::atomic<bool> has_failed_{false};
};

// A default pool whose segments were all written once, as after some time of use.
const std::string& create_used_pool(const std::string& path) {
    value_of(Log::create(path));
    Log log = value_of(Log::open(path));
    {
        Stream stream = value_of(log.add_stream("filler", Writers::one));
        const std::vector<std::byte> record(size_t{8} << 10);
        while (stream.append(record, {.durability = Durability::lazy})) continue;
        value_of(stream.force(Lsn{stream.appended().value - 1}));
    }
    value_of(log.remove_stream("filler"));
    return path;
}

class Appender {
  public:
    Appender(const std::string& path, const Load& load)
        : log_(value_of(Log::open(create_used_pool(path)))),
          stream_(value_of(log_.add_stream("bench", Writers::many))),
          service_(value_of(log_.add_service("bench", "bench"))),
          load_(load) {}

    double slice() {
        const double rate = load_.in_flight != 0
                                ? window_.run(load_, [this] { return start(); })
                                : load_.measure([this] { value_of(stream_.append(record_)); });
        value_of(log_.release(service_, stream_.durable()));
        return rate;
    }

  private:
    Result<void> start() {
        return stream_.append(record_, {.durability = Durability::lazy}).and_then([this](Lsn lsn) {
            return stream_.request_force(lsn).and_then([&] {
                return stream_.on_durable(
                    lsn, [this](const Result<Lsn>& end) { window_.complete(end.has_value()); });
            });
        });
    }

    Window window_;
    Log log_;
    Stream stream_;
    const ServiceId service_;
    const Load load_;
    const std::vector<std::byte> record_ = std::vector(load_.record_bytes, std::byte{'r'});
};

class Table final : public LoggedState {
  public:
    Table() : LoggedState("table") {}
    Result<void> put(const Tid& tid, const std::string& key, const std::string& value) {
        return write(tid, key, {key, value});
    }

  private:
    void apply(const Fields& record) override { rows_[record[0]] = record[1]; }
    void save(const Emit& emit) const override {
        for (const auto& [key, value] : rows_) emit({key, value});
    }

    std::map<std::string, std::string> rows_;
};

// The least that a participant with records does.
class Journal final : public Service {
  public:
    Journal() : Service("journal", ServiceClass::two_phase, Keeps::records) {}
    Result<void> put(const Tid& tid, const std::string& /*key*/, const std::string& value) {
        return enter(tid).and_then([&](Work work) {
            return work.append(std::as_bytes(std::span(value))).map([](Lsn) {});
        });
    }

  private:
    void end(const Tid&, Ending) override {}
    Result<void> checkpoint_for_space() override { return checkpoint({}, {}); }
};

template <class Participant>
class Committer {
  public:
    Committer(const std::string& path, const Load& load)
        : load_(load),
          node_(value_of(Node::open(create_used_pool(path), {.services = {&participant_}}))) {}

    double slice() {
        if (load_.in_flight != 0) return window_.run(load_, [this] { return transact(); });
        return load_.measure([this] { value_of(transact()); });
    }

  private:
    // No two transactions in flight have the same key.
    Result<void> transact() {
        constexpr uint64_t kKeys = 1024;
        Transaction transaction = node_->begin();
        if (auto put =
                participant_.put(transaction.tid(), std::to_string(++count_ % kKeys), value_);
            !put)
            return put;
        if (load_.in_flight == 0) return transaction.commit();
        return transaction.commit_async(
            [this](const Result<void>& done) { window_.complete(done.has_value()); });
    }

    const Load load_;
    const std::string value_ = std::string(load_.record_bytes, 'v');
    uint64_t count_ = 0;
    Window window_;
    Participant participant_;
    std::unique_ptr<Node> node_;
};

template <class Contender>
Case open_case(const std::string& path, const Load& load) {
    return {load.in_flight != 0 ? "in_flight" : "cinnabar",
            [own = std::make_shared<Contender>(path, load)] { return own->slice(); }};
}

}  // namespace

Case open_stream(const std::string& path, const Load& load) {
    return open_case<Appender>(path, load);
}

Case open_journal(const std::string& path, const Load& load) {
    return open_case<Committer<Journal>>(path, load);
}

Case open_table(const std::string& path, const Load& load) {
    return open_case<Committer<Table>>(path, load);
}

}  // namespace cinnabar::disk_bench
