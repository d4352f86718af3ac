// One thread that waits once for a hundred records, and once for a hundred commits.
#include <sys/eventfd.h>
#include <unistd.h>

#include <atomic>
#include <cinnabar/key_value_store.hpp>
#include <cstdio>
#include <latch>

using namespace cinnabar;  // NOLINT(google-build-using-namespace)

constexpr int kInFlight = 100;

void append_many(const std::string& path) {
    value_or_exit(Log::create(path));
    Log log = value_or_exit(Log::open(path));
    Stream stream = value_or_exit(log.add_stream("requests", Writers::one));
    const int event = ::eventfd(0, EFD_CLOEXEC);
    Lsn lsn;
    for (int number = 0; number < kInFlight; ++number) {
        const Bytes request = std::as_bytes(std::span(&number, 1));
        lsn = value_or_exit(stream.append(request, {.durability = Durability::lazy}));
        value_or_exit(stream.request_force(lsn));  // returns at once
    }
    value_or_exit(stream.signal_durable(lsn, event));
    eventfd_t signals = 0;
    ::eventfd_read(event, &signals);  // an event loop would poll it
    std::puts(stream.durable() > lsn ? "all records are durable" : "the pool has failed");
    value_or_exit(log.close());
    ::close(event);
}

void commit_many(const std::string& path) {
    value_or_exit(Log::create(path));
    std::atomic<int> committed = 0;
    std::latch pending(kInFlight);
    KeyValueStore tickets("tickets");
    const auto node = value_or_exit(Node::open(path, {.services = {&tickets}}));
    for (int seat = 0; seat < kInFlight; ++seat) {
        Transaction transaction = node->begin();
        value_or_exit(tickets.put(transaction.tid(), std::to_string(seat), "sold"));
        value_or_exit(transaction.commit_async([&](const Result<void>& result) {
            if (result) ++committed;
            pending.count_down();
        }));
    }
    pending.wait();
    std::printf("%d commits are durable\n", committed.load());
}

int main(int argc, char** argv) {  // NOLINT(bugprone-exception-escape)
    const std::string folder = argc > 1 ? argv[1] : ".";
    append_many(folder + "/requests.pool");
    commit_many(folder + "/tickets.pool");
}
