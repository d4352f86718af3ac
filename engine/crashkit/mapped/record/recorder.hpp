// Turns what a workload does to its memory into events. The workload stores there as it likes, so
// the recorder keeps a copy of the memory as it was last seen. What differs at the next call was
// stored in between, in an unknown order.
#pragma once

#include <unistd.h>

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <set>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "cinnabar/crash.hpp"
#include "crashkit/mapped/record/events.hpp"
#include "crashkit/mapped/record/transactions.hpp"
#include "crashkit/sim/pending_line.hpp"
#include "crashkit/sim/sparse_bytes.hpp"

namespace cinnabar::crash {

// A `place` names a call, such as "flush at list.cpp:41".
class Recorder {
  public:
    using Kind = sim::Unit::Kind;

    explicit Recorder(Sink sink) : sink_(std::move(sink)) {}

    // `memory` is the workload's, or another view of it, and `before` is what it held at the start.
    // That is cut to the size of `memory`, or filled up with zeros. Until this call, only problems
    // and errors are recorded.
    void attach(std::span<const std::byte> memory, const sim::SparseView& before, Domain domain,
                const char* if_nothing_forces =
                    "the workload never makes anything durable: no fence and no sync");
    bool is_attached() const { return !memory_.empty(); }

    // Records what was stored since the last call as "before" this one, and returns is_seeing().
    // A caller that is about to store, and then to call stored(), calls it first.
    bool notice(const std::string& place);
    // notice() begins with this call, which records the single stores that are known.
    void before_notice(std::function<void()> tell) { before_notice_ = std::move(tell); }
    // An instruction has stored to the range. The words that differ are recorded.
    void stored_plainly(uint64_t offset, size_t length, const std::string& place);
    // One call has just stored to the range. A word has at most 8 bytes, within one line.
    void stored(uint64_t offset, size_t length, Kind kind, const std::string& place);
    void flush(uint64_t offset, size_t length, const std::string& place);
    void fence(const std::string& place);
    void sync(uint64_t offset, size_t length, const std::string& place);
    // Events of this place get Event::is_of_library.
    void note_library_call(const std::string& place) { library_calls_.insert(place); }
    void begun(const std::string& place);
    void acknowledged(size_t operation, const std::string& place);
    void end();
    void problem(ViolationKind kind, const std::string& what);
    void misuse(const std::string& what) { problem(ViolationKind::misuse, what); }
    // The system has refused something that the recording needs.
    void fail(const Error& error);

    // These serve a tracer of instructions. Once it reports every store, notice() does nothing.
    void trust_tracer() { knows_all_stores_ = true; }
    bool knows_all_stores() const { return knows_all_stores_; }
    std::span<const std::byte> memory() const { return memory_; }
    sim::SparseView view() const { return {memory_, data_pages()}; }
    // Like notice(), although the tracer is trusted. It compares with `image`, which may be an
    // earlier state of memory(). Returns whether anything was stored. With Kind::word, the
    // changes of a line are atomic.
    bool compare_with(std::span<const std::byte> image, const std::string& place,
                      Kind kind = Kind::bag);
    // An instruction has left these whole words at the offset.
    void instruction_stored(uint64_t offset, std::span<const std::byte> words, Kind kind,
                            const std::string& place);
    void flush_in_order(uint64_t offset, const std::string& place);
    // Whether the calling thread has made a flush or a non-temporal store since its last fence.
    static bool awaits_fence();

    // Calls of libpmemobj's transactions (transactions.hpp). They record no store and change no
    // image. check_transaction() comes before each call that may add a range or end a transaction.
    void begin_transaction() { transactions_.begin(changed_words()); }
    void check_transaction() { transactions_.stored(changed_words()); }
    void add_to_transaction(uint64_t offset, uint64_t length) { transactions_.add(offset, length); }

    // Sets the unit that a crash leaves whole: a multiple of the line size for a file on a disk, or
    // less for the word-by-word model of persistent memory, which is the default.
    void tear_by(uint64_t sector_bytes) { sector_bytes_ = sector_bytes; }
    // The memory is read only while this returns true.
    void read_while(std::function<bool()> readable) { readable_ = std::move(readable); }
    // It returns the pages of the memory that may hold data now. Without it, all of them may.
    void find_data_with(std::function<sim::RangeSet()> find) { find_data_ = std::move(find); }
    // Whether the calling thread is the recorded one: the thread that made the recorder, or after
    // disown() the first that asks. If another asks, that is misuse, and nothing more is seen.
    bool is_owner();
    // From now on every thread that asks is a recorded one. The caller keeps their calls apart.
    void follow_all_threads() { follows_all_threads_ = true; }
    void disown() { owner_ = 0; }
    // These two change nothing.
    bool may_be_owner() const { return owner_ == 0 || is_owned(); }
    bool is_owned() const { return owner_ == this_thread() || threads_.contains(this_thread()); }
    // The workload has ended in the calling thread. What other threads still do is no misuse.
    void adopt() {
        is_adopted_ = true;
        owner_ = this_thread();
    }

  private:
    using Range = Event::Range;

    // Numbers begin at 1 and, unlike those of the system, are never reused.
    static uint64_t this_thread();
    bool is_seeing() const {
        return is_attached() && !other_thread_ && (!readable_ || readable_());
    }
    sim::RangeSet data_pages() const {
        return find_data_ ? find_data_() : sim::all_pages(memory_.size());
    }
    void find_changes(uint64_t offset, std::span<const std::byte> words,
                      std::vector<Range>& changes) const;
    std::vector<Range> all_changes(std::span<const std::byte> image) const;
    std::vector<uint64_t> changed_words() const;
    void store(std::vector<Range> words, Kind kind, const std::string& place);
    // The bytes come from `source`, which begins at the offset `base`.
    Event take_store(std::vector<Range> words, Kind kind, const std::string& place,
                     std::span<const std::byte> source, uint64_t base);
    Event take_untraced(std::vector<Range> words, Kind kind, const std::string& next_call,
                        std::span<const std::byte> image);
    void emit(Event event);

    const Sink sink_;
    std::span<const std::byte> memory_;
    sim::SparseBytes seen_;
    std::function<sim::RangeSet()> find_data_;
    std::function<bool()> readable_;
    std::function<void()> before_notice_;
    std::atomic<uint64_t> owner_{this_thread()};
    const pid_t process_ = ::getpid();
    std::atomic<bool> other_thread_{false};
    std::atomic<bool> is_adopted_{false};
    bool follows_all_threads_ = false;
    std::set<uint64_t> threads_;  // It is empty unless all are followed.
    bool knows_all_stores_ = false;
    uint64_t sector_bytes_ = 0;
    std::set<std::string> library_calls_;
    Transactions transactions_;
};

}  // namespace cinnabar::crash
