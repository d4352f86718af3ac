// A program with a KeyValueStore, for `cinnabar crash run`.
//
//   key_value_crash create|run|careless|check POOL
//
// Commit number N sets "a" and "b" to N, and replaces the row "token/N-1" by "token/N". `run` holds
// up the sync of some commits, and reads them meanwhile in every way. Each reader prints the number
// that it has seen. `careless` also prints an exclusive read that no commit has confirmed. `check`
// takes those lines, and requires that the recovered store has each number.
#include <sys/mman.h>
#include <unistd.h>

#include <atomic>
#include <cstdio>
#include <filesystem>
#include <future>
#include <iostream>
#include <thread>

#include "cinnabar/key_value_store.hpp"

namespace {
std::atomic<bool> are_syncs_held = false;
}  // namespace

// NOLINTBEGIN(bugprone-reserved-identifier,readability-identifier-naming)
extern "C" {
int __real_msync(void* address, size_t bytes, int flags);

// The wait is bounded, because the thread that holds the syncs may need one for a new segment.
int __wrap_msync(void* address, size_t bytes, int flags) {
    for (int i = 0; i < 200 && are_syncs_held; ++i) ::usleep(1000);
    return __real_msync(address, bytes, flags);
}
}
// NOLINTEND(bugprone-reserved-identifier,readability-identifier-naming)

namespace cinnabar {
namespace {

using Rows = KeyValueStore::Rows;

int number_in(const auto& value) {
    return value ? std::stoi(std::string(*value)) : 0;
}

std::string token_of(int number) {
    return "token/" + std::to_string(number);
}

// It goes on after an error, so that a wrong success after a failed call is printed too.
class Writer {
  public:
    Writer(Node& node, KeyValueStore& store, bool is_careless)
        : node_(node), store_(store), is_careless_(is_careless) {}

    // Returns whether every call has succeeded.
    bool run() {
        for (int round = 0; round < 4; ++round) {
            are_syncs_held = true;
            for (int i = 0; i < 3; ++i) begin_commit();
            begin_reads();
            if (round == 1 || round == 2) spawn([this] { succeeds(store_.write_checkpoint()); });
            std::this_thread::sleep_for(std::chrono::milliseconds(20));
            are_syncs_held = false;
            pending_.clear();
            read_snapshot();
        }
        return !has_failed_;
    }

  private:
    bool succeeds(const auto& result) {
        if (result) return true;
        std::cerr << result.error().message + "\n";
        has_failed_ = true;
        return false;
    }
    static void print(const char* reader, int number) { ::dprintf(1, "%s %d\n", reader, number); }
    void spawn(std::function<void()> job) { pending_.emplace_back(std::move(job)); }

    void begin_commit() {
        Transaction transaction = node_.begin();
        const Tid tid = transaction.tid();
        const auto old = store_.get(tid, "a", LockMode::exclusive);
        if (!succeeds(old)) return;
        if (is_careless_) print("an_unconfirmed_read", number_in(*old));
        const int number = last_ = number_in(*old) + 1;
        const std::string value = std::to_string(number);
        // A long value is appended at once, and a short one with the commit record.
        if (!succeeds(store_.put(tid, "a", value)) ||
            !succeeds(store_.put(tid, "b", value + std::string(number % 4 == 0 ? 6000 : 0, ' '))) ||
            !succeeds(store_.erase(tid, token_of(number - 1))) ||
            !succeeds(store_.put(tid, token_of(number), value)))
            return;
        const auto result = std::make_shared<std::promise<Result<void>>>();
        if (!succeeds(transaction.commit_async(
                [result](Result<void> done) { result->set_value(std::move(done)); })))
            return;
        if (number % 5 == 0) succeeds(node_.outcome(tid));  // This promotes the transaction.
        spawn([this, result, number] {
            if (succeeds(result->get_future().get())) print("a_writer", number);
        });
    }

    void read_snapshot() {
        if (const auto snapshot = store_.snapshot(); succeeds(snapshot))
            print("a_snapshot", number_in(snapshot->get("a")));
    }

    void begin_reads() {
        read_snapshot();
        spawn([this] {
            const Transaction reader = node_.begin();
            if (const auto value = store_.get(reader.tid(), "a"); succeeds(value))
                print("a_shared_read", number_in(*value));
        });
        spawn([this, last = last_] {
            const Transaction reader = node_.begin();
            const auto value = store_.get(reader.tid(), token_of(last - 1));
            // The first token is number 1.
            if (succeeds(value) && !*value && last > 1) print("a_read_of_an_erased_key", last);
        });
        spawn([this] {
            const Transaction reader = node_.begin();
            const auto rows = store_.scan(reader.tid(), KeyRange::with_prefix("token/"));
            if (succeeds(rows) && !rows->empty()) print("a_scan", std::stoi(rows->front().second));
        });
        spawn([this] {
            Transaction reader = node_.begin();
            const auto value = store_.get(reader.tid(), "b", LockMode::exclusive);
            if (succeeds(value) && succeeds(reader.commit()))
                print("a_confirmed_read", number_in(*value));
        });
    }

    Node& node_;
    KeyValueStore& store_;
    const bool is_careless_;
    int last_ = 0;  // The number of the last commit that has begun.
    std::atomic<bool> has_failed_ = false;
    std::vector<std::jthread> pending_;
};

bool check(const KeyValueStore::Snapshot& snapshot) {
    const int kept = number_in(snapshot.get("a"));
    Rows tokens, expected;
    snapshot.scan(KeyRange::with_prefix("token/"), [&](auto key, auto value) {
        tokens.emplace_back(key, value);
        return true;
    });
    if (kept > 0) expected.emplace_back(token_of(kept), std::to_string(kept));
    if (number_in(snapshot.get("b")) != kept || tokens != expected) {
        std::cout << "a part of a transaction is recovered\n";
        return false;
    }
    std::string reader;
    for (int seen = 0; std::cin >> reader >> seen;) {
        if (seen <= kept) continue;
        std::cout << "a commit is lost that " << reader << " has seen\n";
        return false;
    }
    return true;
}

Result<bool> run(std::string_view verb, std::filesystem::path pool) {
    if (std::filesystem::is_directory(pool)) pool /= "pool";
    if (verb == "create")
        if (auto log = Log::create(pool, {.pool_bytes = 8 << 20, .segment_bytes = 64 << 10}); !log)
            return fail(log.error());
    KeyValueStore store("store");
    const auto node = Node::open(pool, {.services = {&store}});
    if (!node) return fail(node.error());
    if (verb == "check") return store.snapshot().map(check);
    return verb == "create" || Writer(**node, store, verb == "careless").run();
}

}  // namespace
}  // namespace cinnabar

int main(int count, char** words) {
    if (count != 3) return 1;
    const cinnabar::Result<bool> is_right = cinnabar::run(words[1], words[2]);
    if (!is_right) std::cerr << is_right.error().message << "\n";
    return is_right.value_or(false) ? 0 : 1;
}
