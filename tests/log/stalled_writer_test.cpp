// A writer that stalls within an append, before or after it takes its place. The sleeps only
// arrange the interesting order; the test must end in any other order too.
#include <semaphore.h>
#include <sys/mman.h>
#include <sys/resource.h>

#include <csignal>
#include <thread>

#include "fixture.hpp"
#include "msync.hpp"

namespace cinnabar::log_test {
namespace {

struct Gate {
    sem_t reached, opened;

    Gate() : reached(), opened() {
        ::sem_init(&reached, 0, 0);
        ::sem_init(&opened, 0, 0);
    }
    static void await(sem_t& semaphore) {
        while (::sem_wait(&semaphore) != 0) continue;
    }
    void stop() {
        ::sem_post(&reached);
        await(opened);
    }
};

class StalledWriter : public LogTest {
  protected:
    void SetUp() override {
        LogTest::SetUp();
        source = static_cast<std::byte*>(
            ::mmap(nullptr, 2 * kPageSize, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0));
        struct sigaction fault = {};
        fault.sa_sigaction = on_fault;
        fault.sa_flags = SA_SIGINFO;
        ::sigaction(SIGSEGV, &fault, &usual_fault_);
    }
    void TearDown() override {
        ::sigaction(SIGSEGV, &usual_fault_, nullptr);
        ::munmap(source, 2 * kPageSize);
        LogTest::TearDown();
    }

    struct sigaction usual_fault_ = {};
    static inline Gate writer_gate, deputy_gate;
    static inline std::byte* source = nullptr;
    static inline const size_t kPageSize = static_cast<size_t>(::sysconf(_SC_PAGESIZE));

    // An append reads both pages of the record before it takes a place, and again to store it.
    static void on_fault(int /*signal*/, siginfo_t* info, void* /*context*/) {
        const bool is_first_read = info->si_addr >= source + kPageSize;
        if (!is_first_read) writer_gate.stop();
        ::mprotect(source, 2 * kPageSize, PROT_READ);
        if (is_first_read) ::mprotect(source, kPageSize, PROT_NONE);
    }

    static std::jthread stall_a_lazy_append(Stream& stream) {
        ::mprotect(source + kPageSize, kPageSize, PROT_NONE);
        std::jthread writer(
            [&] { must(stream.append(Bytes(source + kPageSize - 100, 200), lazy())); });
        Gate::await(writer_gate.reached);
        return writer;
    }

    // The late writer has found the pool usable, and has not taken its place yet.
    static void fail_a_batch_before_a_late_append(Stream& stream, const std::vector<Bytes>& batch) {
        ::mprotect(source, kPageSize, PROT_NONE);
        const std::jthread late(
            [&] { EXPECT_EQ(code_of(stream.append(Bytes(source, 10), lazy())), Errc::failed); });
        Gate::await(writer_gate.reached);
        disk_fails = true;
        EXPECT_EQ(code_of(stream.append_batch(batch)), Errc::io);
        disk_fails = false;
        ::sem_post(&writer_gate.opened);
    }

    static std::jthread force_behind_it(Stream& stream) {
        const Lsn before = stream.appended();
        std::jthread writer([&] {
            const Lsn lsn = must(stream.append(pattern(1, 100)));
            EXPECT_GT(stream.durable(), lsn);
        });
        while (stream.appended() == before) std::this_thread::yield();
        std::this_thread::sleep_for(milliseconds(30));
        return writer;
    }
};
INSTANTIATE_TEST_SUITE_P(Log, StalledWriter, ::testing::Values(kPage), medium_name);

TEST_P(StalledWriter, DoesNotOverwriteARunThatWasNotErased) {
    const std::vector<std::vector<std::byte>> payloads = {pattern(0, 17'000), pattern(1, 20'000),
                                                          pattern(2, 100), pattern(3, 100'000)};
    create(64 << 10);
    Log log = open();
    Stream stream = must(log.add_stream("s", Writers::many));
    must(stream.append(payloads.front()));

    fail_a_batch_before_a_late_append(stream, {payloads.begin() + 1, payloads.end()});
    (void)log.close();

    Log reopened = open();
    const std::vector<Read> records = read_all(must(reopened.stream("s")));
    ASSERT_GE(records.size(), 1U);
    ASSERT_LE(records.size(), payloads.size());
    for (size_t index = 0; index < records.size(); ++index)
        EXPECT_TRUE(records[index].payload == payloads[index]) << index;
}

// The batch's first record does not fit the segment. A reader may have passed the pad already.
TEST_P(StalledWriter, DoesNotOverwriteThePadOfARunThatFailedToBegin) {
    create(64 << 10);
    Log log = open();
    Stream stream = must(log.add_stream("s", Writers::many));
    const Lsn first = must(stream.append(pattern(0, 60'000)));

    const auto small = pattern(1, 10'000), large = pattern(2, 20'000);
    fail_a_batch_before_a_late_append(stream, {small, large});
    (void)log.close();

    Log reopened = open();
    EXPECT_EQ(lsns_in(read_all(must(reopened.stream("s")))), std::vector{first});
}

TEST_P(StalledWriter, ALateDeputyStillLeadsThoseThatRelyOnIt) {
#if defined(__SANITIZE_THREAD__)
    GTEST_SKIP() << "ThreadSanitizer delays the signal that stops the deputy";
#endif
    const auto usual = std::signal(SIGUSR1, [](int) { deputy_gate.stop(); });
    create(kMegabyte, 16 * kMegabyte);
    Log log = open();
    Stream stream = must(log.add_stream("s", Writers::many));
    must(stream.append(pattern(0, 100)));

    std::jthread stalled = stall_a_lazy_append(stream);
    std::jthread deputy = force_behind_it(stream);
    ::pthread_kill(deputy.native_handle(), SIGUSR1);
    Gate::await(deputy_gate.reached);
    ::sem_post(&writer_gate.opened);
    stalled.join();
    // The forcer makes the deputy's record durable, and then another writer relies on the deputy.
    const Lsn last{stream.appended().value - 64};
    must(stream.request_force(last));
    (void)stream.wait_durable(last, milliseconds(1000));  // The signal may have come too early.
    stalled = stall_a_lazy_append(stream);
    std::jthread follower = force_behind_it(stream);
    ::sem_post(&deputy_gate.opened);
    std::this_thread::sleep_for(milliseconds(30));
    ::sem_post(&writer_gate.opened);
    for (std::jthread* thread : {&stalled, &deputy, &follower}) thread->join();
    EXPECT_EQ(read_all(stream).size(), 5U);

    (void)std::signal(SIGUSR1, usual);
}

using StalledWriterInMemory = StalledWriter;
INSTANTIATE_TEST_SUITE_P(Log, StalledWriterInMemory, ::testing::Values(kCacheLine), medium_name);

long page_faults_of_this_thread() {
    rusage usage = {};
    ::getrusage(RUSAGE_THREAD, &usage);
    return usage.ru_minflt;
}

TEST_P(StalledWriterInMemory, AWaitingWriterTakesTheFaultsOfTheNextPages) {
#if defined(__SANITIZE_THREAD__) || defined(__SANITIZE_ADDRESS__)
    GTEST_SKIP() << "a sanitizer's shadow memory has page faults of its own";
#endif
    create(kMegabyte, 16 * kMegabyte);
    OpenOptions without_spares = options();
    without_spares.spare_segments = 0;  // Those would be prefaulted.
    Log log = must(Log::open(path_, without_spares));
    Stream stream = must(log.add_stream("s", Writers::many));
    const auto record = pattern(0, 4000);
    const auto faults_of_appends = [&] {
        const long before = page_faults_of_this_thread();
        for (int i = 0; i < 24; ++i) must(stream.append(record));
        return page_faults_of_this_thread() - before;
    };
    const long alone = faults_of_appends();
    if (alone < 16) GTEST_SKIP() << "this kernel maps several pages with one fault";

    std::jthread stalled = stall_a_lazy_append(stream);
    std::jthread waiting = force_behind_it(stream);
    ::sem_post(&writer_gate.opened);
    for (std::jthread* thread : {&stalled, &waiting}) thread->join();
    EXPECT_LT(faults_of_appends(), alone / 4);
}

}  // namespace
}  // namespace cinnabar::log_test
