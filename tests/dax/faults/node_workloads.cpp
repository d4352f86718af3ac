// Workloads of a node with one ready-made participant. Step N is a transaction that stores its
// value in slot N modulo kSlots, and again in the slot kNewest.
#include <cstring>
#include <map>
#include <mutex>

#include "cinnabar/files.hpp"
#include "cinnabar/locks.hpp"
#include "cinnabar/logged_state.hpp"
#include "cinnabar/memory.hpp"
#include "workload.hpp"

namespace cinnabar::faults {
namespace {

constexpr uint64_t kSlots = 48;
constexpr uint64_t kNewest = kSlots;

// A slot that was never written is empty.
class Slots {
  public:
    virtual ~Slots() = default;
    virtual Service& participant() = 0;
    virtual std::string get(const Tid& tid, uint64_t slot) = 0;
    virtual void put(const Tid& tid, uint64_t slot, const std::string& value) = 0;
    // Makes the participant's own copy of the state durable, so that the log can be released.
    virtual void save_now() {}
};

class StateSlots final : public Slots, LoggedState {
  public:
    StateSlots() : LoggedState("slots") {}
    Service& participant() override { return *this; }
    std::string get(const Tid&, uint64_t slot) override {
        const auto found = values_.find(std::to_string(slot));
        return found == values_.end() ? "" : found->second;
    }
    void put(const Tid& tid, uint64_t slot, const std::string& value) override {
        must(write(tid, std::to_string(slot), {std::to_string(slot), value}));
    }
    void save_now() override { must(write_checkpoint()); }

  private:
    void apply(const Fields& record) override { values_[record.at(0)] = record.at(1); }
    void save(const Emit& emit) const override {
        for (const auto& [slot, value] : values_) emit({slot, value});
    }

    std::map<std::string, std::string> values_;
};

class MemorySlots final : public Slots {
  public:
    explicit MemorySlots(bool in_place)
        : memory_("slots",
                  {.regions = {{"region", (kSlots + 1) * sizeof(Slot)}}, .in_place = in_place}) {}
    Service& participant() override { return memory_; }
    std::string get(const Tid&, uint64_t slot) override {
        if (at(slot).never_stored != 0) return "bytes that no transaction has stored";
        return {at(slot).value, std::min(at(slot).bytes, kValueBytesMax)};
    }
    void put(const Tid& tid, uint64_t slot, const std::string& value) override {
        MemoryEdit edit = must(memory_.edit(tid));
        must(edit.declare(&at(slot), offsetof(Slot, value) + value.size()));
        at(slot).bytes = value.copy(at(slot).value, kValueBytesMax);
        must(edit.finish());
    }
    void save_now() override { must(memory_.truncate()); }

  private:
    struct Slot {
        uint64_t bytes;
        char value[kValueBytesMax];
        uint64_t never_stored;
    };

    Slot& at(uint64_t slot) const { return reinterpret_cast<Slot*>(memory_.region().data())[slot]; }

    RecoverableMemory memory_;
};

class FileSlots final : public Slots {
  public:
    Service& participant() override { return files_; }
    std::string get(const Tid& tid, uint64_t slot) override {
        auto content = files_.read(tid, std::to_string(slot));
        return !content && content.error().code == Errc::not_found ? "" : must(std::move(content));
    }
    void put(const Tid& tid, uint64_t slot, const std::string& value) override {
        must(files_.write(tid, std::to_string(slot), value));
    }

  private:
    TransactionalFiles files_{"slots", "folder"};
};

// A participant that uses the lock table directly, and never releases its records.
class LockedSlots final : public Slots, Service {
  public:
    LockedSlots() : Service("slots", ServiceClass::two_phase, Keeps::records) {}
    Service& participant() override { return *this; }
    std::string get(const Tid&, uint64_t slot) override { return recovered_[slot]; }
    void put(const Tid& tid, uint64_t slot, const std::string& value) override {
        Work work = must(locks_.acquire(tid, {std::to_string(slot)}));
        must(work.append(bytes_of(value), static_cast<uint16_t>(slot)));
    }

  private:
    Result<void> recover(Replay& replay) override {
        while (const auto record = must(replay.next()))
            if (record->outcome == Outcome::committed)
                recovered_[record->kind].assign(
                    reinterpret_cast<const char*>(record->payload.data()), record->payload.size());
        return {};
    }
    void end(const Tid& tid, Ending) override { locks_.release(tid); }

    LockTable locks_{[this](const Tid& tid) { return enter(tid); }};
    std::map<uint64_t, std::string> recovered_;
};

class Committing final : public Workload {
  public:
    // With 0 `segments` the pool has only written blocks, so that the participant's fail first.
    Committing(Progress& progress, std::unique_ptr<Slots> slots, uint64_t segments)
        : Workload(progress), slots_(std::move(slots)), segments_(segments) {}

    // The first open creates the participant's files, so faults hit that too.
    void create() override {
        if (segments_ == 0)
            must(Log::create(kPool, {.pool_bytes = kPoolBytes, .segment_bytes = kSegmentBytes}));
        else
            create_grown_pool(segments_);
        std::filesystem::create_directory("folder");
    }

    uint64_t open() override {
        node_ = must(Node::open(kPool, {.services = {&slots_->participant()}}));
        expect_sound(*node_->log());
        const Transaction reading = node_->begin();
        const std::string newest = slots_->get(reading.tid(), kNewest);
        const uint64_t steps = newest.empty() ? 0 : number_of(bytes_of(newest)) + 1;
        for (uint64_t slot = 0; slot < kSlots; ++slot) {
            const std::string expected =
                slot < steps ? value_of(steps - 1 - (steps - 1 - slot) % kSlots) : "";
            if (slots_->get(reading.tid(), slot) != expected)
                throw Wrong("slot " + std::to_string(slot) + " is not as " + std::to_string(steps) +
                            " steps leave it");
        }
        const uint32_t incarnation = node_->life().incarnation;
        if (incarnation <= progress().incarnation)
            throw Wrong("incarnation " + std::to_string(incarnation) + " is handed out again");
        progress().incarnation = incarnation;
        return steps;
    }

    void step(uint64_t number) override {
        Transaction transaction = node_->begin();
        for (const uint64_t slot : {number % kSlots, kNewest})
            slots_->put(transaction.tid(), slot, value_of(number));
        must(transaction.commit());
        progress().acknowledge(number + 1);
        if (number % 5 == 4) slots_->save_now();
    }

    void close() override { node_.reset(); }

  private:
    const std::unique_ptr<Slots> slots_;
    const uint64_t segments_;
    std::unique_ptr<Node> node_;
};

}  // namespace

std::unique_ptr<Workload> node_workload(std::string_view name, Progress& progress) {
    const auto committing = [&](std::unique_ptr<Slots> slots, uint64_t segments) {
        return std::make_unique<Committing>(progress, std::move(slots), segments);
    };
    if (name == "state") return committing(std::make_unique<StateSlots>(), 48);
    if (name == "memory") return committing(std::make_unique<MemorySlots>(false), 48);
    if (name == "memory_in_place") return committing(std::make_unique<MemorySlots>(true), 0);
    if (name == "files") return committing(std::make_unique<FileSlots>(), 16);
    if (name == "locks") return committing(std::make_unique<LockedSlots>(), 128);
    return nullptr;
}

}  // namespace cinnabar::faults
