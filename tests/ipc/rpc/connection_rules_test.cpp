// Drives the decisions of a connection with seeded events, without threads, clocks or sockets.
#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <random>

#include "ipc/link/reading.hpp"
#include "ipc/link/write_policy.hpp"
#include "seed.hpp"

namespace cinnabar::ipc {
namespace {

using std::chrono::microseconds;
using Writer = WritePolicy::Writer;

// Threads at a socket whose epoll set is edge-triggered. Each step is one under the mutex.
class Readers {
  public:
    explicit Readers(uint64_t seed) : random_(seed) {}

    void step() {
        now_ += microseconds(random_() % 100);
        switch (random_() % 8) {
            case 0:
                unread_ += 1 + random_() % (2 * kBuffer);
                has_event_ |= is_in_epoll_;
                break;
            case 1:
                if (!std::exchange(has_event_, false)) break;
                reading_.note_event(false);
                begin(threads_.at(random_() % threads_.size()));
                break;
            case 2:
                if (reading_.is_paused() && !reading_.is_pause_short(now_)) watch();
                break;
            case 3:
                if (random_() % 500 == 0 && !std::exchange(is_over_, true))
                    reports_ += reading_.end();
                break;
            default: advance(threads_.at(random_() % threads_.size()));
        }
    }

    void check() const {
        const auto readers =
            std::ranges::count_if(threads_, [](Step at) { return at != Step::away; });
        ASSERT_LE(readers, 1) << "two threads read one connection";
        if (is_over_) {
            ASSERT_EQ(reports_ + readers, 1) << "the end must be reported once";
        } else if (readers == 0 && !reading_.is_paused()) {
            ASSERT_TRUE(is_in_epoll_ && (unread_ == 0 || has_event_)) << "nobody will read";
        }
    }

  private:
    static constexpr uint64_t kBuffer = 4;
    enum class Step : uint8_t { away, will_read, has_read };

    void begin(Step& thread) {
        if (thread == Step::away && reading_.try_begin()) thread = Step::will_read;
    }

    void advance(Step& thread) {
        if (thread == Step::away) return begin(thread);
        if (thread == Step::will_read) {
            if (random_() % 2 == 0 && reading_.unwatch()) update_epoll();
            if (unread_ >= kBuffer) reading_.note_full_buffer();
            unread_ -= std::min(unread_, kBuffer);
            thread = Step::has_read;
            return;
        }
        thread = Step::away;
        if (is_over_)
            ++reports_;
        else if (random_() % 2 == 0)
            reading_.pause(now_);
        else
            watch();
    }

    void watch() {
        if (reading_.watch()) update_epoll();
    }
    void update_epoll() {
        is_in_epoll_ = reading_.wants_events();
        has_event_ = is_in_epoll_ && unread_ > 0;
    }

    std::mt19937_64 random_;
    Reading reading_;
    Reading::Time now_;
    std::array<Step, 3> threads_ = {};
    uint64_t unread_ = 0;
    bool is_in_epoll_ = true, has_event_ = false, is_over_ = false;
    int reports_ = 0;
};

TEST(Reading, OneThreadReadsAndNoInputIsOverlooked) {
    const uint64_t seed = test::seed();
    for (uint64_t run = 0; run < 200; ++run) {
        Readers readers(seed + run);
        for (int step = 0; step < 2000; ++step) {
            readers.step();
            ASSERT_NO_FATAL_FAILURE(readers.check()) << "run " << run << ", step " << step;
        }
    }
}

TEST(Reading, APauseIsShortForLongerAfterALargeBatch) {
    for (const size_t packets : {1U, 100U}) {
        Reading reading;
        ASSERT_TRUE(reading.try_begin());
        reading.note_batch(packets);
        reading.pause({});
        EXPECT_EQ(reading.is_pause_short(Reading::Time() + microseconds(1000)), packets == 100);
        EXPECT_FALSE(reading.is_pause_short(Reading::Time() + microseconds(5000)));
    }
}

// Whether that writer exists, and will write soon enough for the packet.
bool may_write(Writer writer, Urgency urgency, const WritePolicy::Situation& now) {
    switch (writer) {
        case Writer::sender: return true;
        case Writer::woken_caller: return now.has_woken_callers;
        case Writer::end_of_pause: return now.is_paused && urgency == Urgency::acknowledgement;
        case Writer::end_of_round: return now.is_in_round && urgency >= Urgency::notice;
        case Writer::watchdog: return urgency >= Urgency::notice;
    }
    return false;
}

TEST(WritePolicy, EveryPacketHasAWriterAndFewAreHeld) {
    std::mt19937_64 random(test::seed());
    const auto draw = [&] { return random() % 3 == 0; };
    std::array<int, 5> chosen = {};
    for (int run = 0; run < 200; ++run) {
        WritePolicy policy;
        WritePolicy::Time time;
        const auto clock = [&] { return time += microseconds(random() % 400); };
        int64_t held = 0, calls_at_peak = 0;
        for (int step = 0; step < 500; ++step) {
            policy.count_heard(draw() ? 1 : 0, policy.awaited_replies() > 0 && draw() ? 1 : 0);
            const auto urgency = static_cast<Urgency>(random() % 7);
            if (urgency == Urgency::reply && policy.owed_replies() == 0) continue;
            policy.count_sent(urgency);
            calls_at_peak =
                std::max(calls_at_peak, policy.awaited_replies() + policy.owed_replies());
            const WritePolicy::Situation now{draw(), draw(), draw(), draw(), random() % 2000};
            const Writer writer = policy.choose(urgency, now);
            ++chosen.at(static_cast<size_t>(writer));
            ASSERT_TRUE(may_write(writer, urgency, now));
            if (writer == Writer::watchdog) {
                policy.hold(clock);
                ASSERT_LT(3 * ++held, calls_at_peak);
            } else if (writer == Writer::sender) {
                policy.begin_write(clock);
                held = 0;
            }
            ASSERT_EQ(policy.is_holding(), held > 0);
        }
    }
    for (const int count : chosen) EXPECT_GT(count, 0);
}

}  // namespace
}  // namespace cinnabar::ipc
