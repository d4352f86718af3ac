#include "cinnabar/memory.hpp"

#include <utility>

#include "services/memory/memory_core.hpp"

namespace cinnabar {

MemoryEdit::MemoryEdit(services::Memory& memory, const Tid& tid,
                       std::unique_ptr<services::EditState> state)
    : memory_(&memory), tid_(tid), state_(std::move(state)) {}
MemoryEdit::MemoryEdit(MemoryEdit&&) noexcept = default;
MemoryEdit::~MemoryEdit() {
    if (state_ && std::uncaught_exceptions() == state_->exceptions_at_start) (void)finish();
    abandon();
}

template <class Call>
Result<void> MemoryEdit::run(const Call& call) {
    if (!state_) return fail(Errc::ended, "the edit has finished or failed: begin a new one");
    Result<void> done = caught(call);
    // An interrupted wait has changed nothing, and the call may be repeated.
    if (!done && done.error().code != Errc::cancelled) abandon();
    return done;
}

Result<void> MemoryEdit::declare(const void* address, size_t bytes) {
    return run([&] { memory_->declare(tid_, *state_, address, bytes); });
}
Result<void> MemoryEdit::lock_for_reading(const void* address, size_t bytes) {
    return run([&] { memory_->lock_for_reading(tid_, *state_, address, bytes); });
}
Result<void> MemoryEdit::finish() {
    return run([&] {
        memory_->finish(tid_, *state_);
        state_.reset();
    });
}
void MemoryEdit::abandon() {
    if (state_) memory_->abandon(tid_, *std::exchange(state_, nullptr));
}

RecoverableMemory::RecoverableMemory(std::string name, MemoryOptions options)
    : Service(std::move(name), ServiceClass::two_phase, Keeps::records),
      memory_(std::make_unique<services::Memory>(*this, std::move(options))) {}
RecoverableMemory::~RecoverableMemory() = default;

std::span<std::byte> RecoverableMemory::region(size_t index) const {
    return memory_->region(index);
}
Result<MemoryEdit> RecoverableMemory::edit(const Tid& tid, Restore restore) {
    return caught([&] { return memory_->edit(tid, restore, false); });
}
Result<void> RecoverableMemory::commit_alone(Node& node, const Body& body, Restore restore) {
    return caught([&] { memory_->commit_alone(node, body, restore, false); });
}
Result<void> RecoverableMemory::commit_lazily(Node& node, const Body& body, Restore restore) {
    return caught([&] { memory_->commit_alone(node, body, restore, true); });
}
Result<void> RecoverableMemory::flush() {
    return caught([&] { memory_->flush(); });
}
Result<void> RecoverableMemory::truncate() {
    return caught([&] { memory_->truncate(); });
}

Result<void> RecoverableMemory::recover(Replay& replay) {
    return caught([&] { memory_->recover(replay); });
}
std::optional<Vote> RecoverableMemory::vote(const Question& question) {
    return memory_->vote(question);
}
void RecoverableMemory::end(const Tid& tid, Ending how) {
    memory_->end(tid, how);
}

}  // namespace cinnabar
