// Two nodes commit while their process runs out of memory again and again. The limit is the
// kernel's, and one heap serves all threads, so this case has a program of its own.
#include <malloc.h>
#include <sys/resource.h>

#include <fstream>
#include <random>

#include "members.hpp"

namespace cinnabar::ipc_test {
namespace {

// NOLINTNEXTLINE(concurrency-mt-unsafe): no thread has started yet.
const bool has_one_heap = ::mallopt(M_ARENA_MAX, 1) == 1;

// NOLINTBEGIN(*-no-malloc): operator new would call the handler that is being tested.
// While it exists, the process gets no further memory, and the heap has none left.
class Hog {
  public:
    Hog() {
        ::getrlimit(RLIMIT_DATA, &usual_);
        std::ifstream status("/proc/self/status");
        std::string word;
        rlim_t kib = 0;
        while (status >> word && word != "VmData:") continue;
        status >> kib;
        status.close();
        const rlimit tight{kib << 10, usual_.rlim_max};
        ::setrlimit(RLIMIT_DATA, &tight);
    }
    Hog(const Hog&) = delete;
    ~Hog() {
        ::setrlimit(RLIMIT_DATA, &usual_);
        while (last_ != nullptr) std::free(std::exchange(last_, *static_cast<void**>(last_)));
    }

    // It also takes what the nodes free meanwhile.
    void eat_for(milliseconds time) {
        for (const auto end = std::chrono::steady_clock::now() + time;
             std::chrono::steady_clock::now() < end; std::this_thread::yield())
            for (size_t bytes = 1 << 16; bytes >= 16; bytes -= bytes > 1024 ? bytes / 2 : 16)
                while (void* const block = std::malloc(bytes))
                    *static_cast<void**>(block) = std::exchange(last_, block);
    }

  private:
    rlimit usual_ = {};
    void* last_ = nullptr;
};
// NOLINTEND(*-no-malloc)

class MemoryShortage : public StoreNodes {};
INSTANTIATE_TEST_SUITE_P(Rpc, MemoryShortage, testing::Values(log_test::kCacheLine),
                         log_test::medium_name);

TEST_P(MemoryShortage, EveryThreadSurvivesAndCommitsStayAtomic) {
    ASSERT_TRUE(has_one_heap);
    const uint64_t seed = node_test::number_from("CINNABAR_SEED", 1);
    std::cout << "seed " << seed << "\n";
    std::mt19937_64 random(seed);
    const auto server = start(2, {});
    const auto client = start(1, {2});
    must(server->rpc->handle("put", [&](const RpcRequest& in) {
        return server->store.put(in.tid, std::string(in.payload), "there").map([] {
            return std::string();
        });
    }));
    must(client->rpc->wait_for(server->address, milliseconds(60'000)));
    std::atomic<size_t> next = 0, committed = 0, failed = 0;
    // Some are left to their deadline, so that the timers' tasks run too.
    const auto transfer = [&] {
        const size_t number = next++;
        Transaction change = client->node().begin(milliseconds(number % 16 == 0 ? 2 : 60'000));
        const Attachment attached(change.tid());
        const std::string key = "a key that needs an allocation: " + std::to_string(number);
        if (!client->store.put(change.tid(), key, "here") ||
            !client->rpc->call(server->address, "put", key))
            return false;
        if (number % 16 == 0) std::this_thread::sleep_for(milliseconds(3));
        return change.commit().has_value();
    };
    {
        std::vector<std::jthread> clients(4);
        for (std::jthread& thread : clients)
            thread = std::jthread([&](const std::stop_token& stop) {
                while (!stop.stop_requested()) try {
                        ++(transfer() ? committed : failed);
                    } catch (const std::bad_alloc&) {
                        ++failed;
                        std::this_thread::yield();
                    }
            });
        for (int round = 0; round < 30; ++round) {
            const size_t before = committed;
            ASSERT_TRUE(soon([&] { return committed > before + 8; })) << round;
            Hog().eat_for(milliseconds(1 + random() % 40));
        }
    }
    EXPECT_GT(failed, 0U);
    ASSERT_TRUE(is_soon_idle(client->node()) && is_soon_idle(server->node()));
    EXPECT_GE(client->store.data.size(), committed);
    EXPECT_TRUE(std::ranges::equal(client->store.data, server->store.data, {},
                                   &services_test::Data::value_type::first,
                                   &services_test::Data::value_type::first));
}

}  // namespace
}  // namespace cinnabar::ipc_test
