#include "handles.hpp"

#include <pthread.h>

#include <algorithm>
#include <map>
#include <mutex>
#include <vector>

namespace cinnabar::c {

namespace {

// A handle: generation (40 bits), slot (24). A slot's word: generation, two flags, pins (22).
constexpr uint64_t kGeneration = uint64_t{1} << 24;
constexpr uint64_t kInherited = kGeneration >> 2, kPins = kInherited - 1;
static_assert(kClosed == kGeneration >> 1);
constexpr uint64_t kSlotsInBlock = 1024;

struct alignas(64) Slot {
    std::atomic<uint64_t> word = kClosed;
    // Set before the word opens it.
    const Kind* kind = nullptr;
    std::unique_ptr<Object> object;
    std::thread::id thread;
    // Under the lock.
    uint64_t number = 0;
    uint64_t serial = 0;  // among all that were ever made
    Slot* parent = nullptr;
    Slot* next_free = nullptr;
    std::map<uint64_t, Slot*> children;  // by serial, until they are destroyed
};

// Never destroyed: threads and exit handlers may call to the last.
constinit struct {
    std::atomic<Slot*> blocks[kGeneration / kSlotsInBlock] = {};
    std::mutex mutex;
    uint64_t slots = 0;  // from 1 on: no handle is null
    uint64_t serial = 0;
    Slot* free = nullptr;
} table;

thread_local InCallback::Of in_callback = InCallback::none;

// Null: there is none.
Slot* slot_at(uint64_t handle) {
    const uint64_t number = handle % kGeneration;
    Slot* const block = table.blocks[number / kSlotsInBlock].load(std::memory_order_acquire);
    return block == nullptr ? nullptr : &block[number % kSlotsInBlock];
}

bool is_open(uint64_t word, uint64_t handle) {
    return word / kGeneration == handle / kGeneration && (word & kClosed) == 0;
}

// Under the lock, as all that changes more than pins. Null: it is closed.
Slot* open_slot(const void* handle) {
    const auto name = reinterpret_cast<uint64_t>(handle);
    Slot* const slot = slot_at(name);
    return slot != nullptr && is_open(slot->word, name) ? slot : nullptr;
}

[[gnu::constructor]] void watch_forks() {
    const auto in_child = [] {
        for (uint64_t number = 1; number <= table.slots; ++number)
            slot_at(number)->word |= kInherited;
        table.mutex.unlock();
    };
    ::pthread_atfork([] { table.mutex.lock(); }, [] { table.mutex.unlock(); }, in_child);
}

Slot& take_slot() {
    if (table.free != nullptr) return *std::exchange(table.free, table.free->next_free);
    const uint64_t number = table.slots + 1;
    if (number == kGeneration) refuse(CNB_E_NO_MEMORY, "16 million handles are open: close some");
    if (slot_at(number) == nullptr) table.blocks[number / kSlotsInBlock] = new Slot[kSlotsInBlock];
    slot_at(number)->number = table.slots = number;
    return *slot_at(number);
}

[[noreturn]] void refuse_handle(int32_t code, const Kind& kind, const char* how) {
    refuse(code, std::string("the ") + kind.name + " " + how);
}

// In the order in which they end.
void add_family(Slot& slot, std::vector<Slot*>& family) {
    for (auto child = slot.children.rbegin(); child != slot.children.rend(); ++child)
        add_family(*child->second, family);
    family.push_back(&slot);
}

void check_may_close(const Slot& head, const std::vector<Slot*>& family) {
    const Kind& kind = *head.kind;
    if (kind.has_threads && in_callback == InCallback::a_node)
        refuse_handle(CNB_E_BUSY, kind, "cannot be closed from a node callback");
    for (const Slot* slot : family) {
        const uint64_t word = slot->word;
        if (slot != &head && slot->kind->lends && (word & kClosed) == 0)
            refuse_handle(CNB_E_PINNED, kind,
                          "has an open reader or record view: close that first");
        if ((word & (kPins | kClosed)) == 0) continue;
        if ((word & kInherited) != 0)
            refuse_handle(CNB_E_FORKED, kind, "was in use when this process was forked");
        if (in_callback != InCallback::none)
            refuse_handle(CNB_E_BUSY, kind, "is in use, and a callback cannot wait for it");
    }
}

void pause_unlocked(std::unique_lock<std::mutex>& lock) {
    lock.unlock();
    std::this_thread::sleep_for(std::chrono::microseconds(200));
    lock.lock();
}

// Of one that this thread has marked. It asks again and again, so that calls need wake nobody.
Result<void> destroy(Slot& slot, bool is_cut_short, std::unique_lock<std::mutex>& lock) {
    while ((slot.word & kPins) != 0 || !slot.children.empty()) pause_unlocked(lock);
    lock.unlock();
    const bool is_own = (slot.word & kInherited) == 0;
    if (is_own && is_cut_short) slot.object->cut_short();
    Result<void> closed = is_own ? slot.object->close() : Result<void>{};
    slot.object.reset();
    lock.lock();
    if (slot.parent != nullptr) slot.parent->children.erase(slot.serial);
    slot.next_free = std::exchange(table.free, &slot);
    return closed;
}

// Destroys the marked objects that block calls, and takes them off the list. A call on one of them
// may be waiting for another, so each is destroyed as soon as it has no pin.
void destroy_blockers(std::vector<Slot*>& marked, const Slot* head,
                      std::unique_lock<std::mutex>& lock) {
    const auto blocks = [](const Slot* slot) { return slot->kind->blocks_calls; };
    while (std::ranges::any_of(marked, blocks)) {
        const auto idle = std::ranges::find_if(
            marked, [&](const Slot* slot) { return blocks(slot) && (slot->word & kPins) == 0; });
        if (idle == marked.end()) {
            pause_unlocked(lock);
            continue;
        }
        (void)destroy(**idle, *idle != head, lock);
        marked.erase(idle);
    }
}

}  // namespace

void* add_object(std::unique_ptr<Object> object, const Kind& kind, const void* parent) {
    std::lock_guard lock(table.mutex);
    Slot* const above = open_slot(parent);
    if (parent != nullptr && above == nullptr)
        refuse_handle(CNB_E_CLOSED, kind, "cannot be created: its parent is being closed");
    Slot& slot = take_slot();
    slot.serial = ++table.serial;
    if (above != nullptr) above->children[slot.serial] = &slot;
    slot.parent = above;
    slot.kind = &kind;
    slot.object = std::move(object);
    slot.thread = std::this_thread::get_id();
    const uint64_t generation = (slot.word / kGeneration + 1) * kGeneration;
    slot.word = generation;
    return reinterpret_cast<void*>(generation + slot.number);
}

Pinned pin(const void* handle, const Kind& kind) {
    if (handle == nullptr) refuse_handle(CNB_E_INVALID_ARGUMENT, kind, "is NULL");
    const auto name = reinterpret_cast<uint64_t>(handle);
    Slot* const slot = slot_at(name);
    uint64_t word = slot == nullptr ? kClosed : slot->word.load(std::memory_order_relaxed);
    do {
        if (!is_open(word, name)) refuse_handle(CNB_E_CLOSED, kind, "is closed");
        if ((word & kInherited) != 0)
            refuse_handle(CNB_E_FORKED, kind,
                          "belongs to the parent process: open a new one in this process");
    } while (!slot->word.compare_exchange_weak(word, word + 1, std::memory_order_acquire));
    const auto turn_away = [&](int32_t code, const char* how) {
        --slot->word;
        refuse_handle(code, kind, how);
    };
    if (slot->kind != &kind) turn_away(CNB_E_INVALID_ARGUMENT, "is a handle of another type");
    if (kind.threads == Threads::one_at_a_time && (word & kPins) != 0)
        turn_away(CNB_E_BUSY, "is in use by another call");
    if (kind.threads == Threads::its_own && slot->thread != std::this_thread::get_id())
        turn_away(CNB_E_WRONG_THREAD, "belongs to another thread");
    return {&slot->word, slot->object.get()};
}

const void* root_of_pinned(const void* handle) {
    const std::lock_guard lock(table.mutex);
    const Slot* slot = slot_at(reinterpret_cast<uint64_t>(handle));
    while (slot->parent != nullptr) slot = slot->parent;
    return reinterpret_cast<const void*>(slot->word / kGeneration * kGeneration + slot->number);
}

void close_handle(const void* handle) {
    if (handle == nullptr) return;
    std::unique_lock lock(table.mutex);
    Slot* const head = open_slot(handle);
    if (head == nullptr) refuse(CNB_E_CLOSED, "the handle is already closed");
    std::vector<Slot*> family, marked;
    add_family(*head, family);
    check_may_close(*head, family);
    marked.reserve(family.size());
    for (Slot* slot : family)  // others are being closed by another thread
        if ((slot->word.fetch_or(kClosed) & kClosed) == 0) marked.push_back(slot);
    destroy_blockers(marked, head, lock);
    Result<void> last;
    for (Slot* slot : marked) last = destroy(*slot, slot != head, lock);
    must(std::move(last));
}

void retire(const void* handle) noexcept {
    std::unique_lock lock(table.mutex);
    Slot* const slot = open_slot(handle);
    if (slot == nullptr) return;
    slot->word |= kClosed;
    (void)destroy(*slot, false, lock);
}

InCallback::InCallback(Of of) : before_(std::exchange(in_callback, std::max(in_callback, of))) {}
InCallback::~InCallback() {
    in_callback = before_;
}

}  // namespace cinnabar::c
