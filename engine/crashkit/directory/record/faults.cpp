#include "crashkit/directory/record/faults.hpp"

#include <fcntl.h>
#include <linux/kcmp.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <utility>

#include "crashkit/directory/record/snapshot.hpp"

namespace cinnabar::crash::directory {

// Descriptors from dup and fork share a description. Without kcmp each counts as its own.
bool WriteBackErrors::is_shared(const Holder& holder, pid_t process, int descriptor) {
    return (holder.process == process && holder.descriptor == descriptor) ||
           ::syscall(SYS_kcmp, holder.process, process, KCMP_FILE, long{holder.descriptor},
                     long{descriptor}) == 0;
}

// A copy keeps the error when the original descriptor is closed.
void WriteBackErrors::add_copies_in(pid_t process) {
    if (unreported_.empty()) return;
    for (const OpenDescriptor& open : descriptors_of(process)) {
        const auto original = std::ranges::find_if(unreported_, [&](const Holder& holder) {
            return is_shared(holder, process, open.number);
        });
        if (original != unreported_.end())
            unreported_.insert({process, open.number, original->node});
    }
}

void WriteBackErrors::process_started(pid_t process) {
    threads_.insert(process);
    add_copies_in(process);
}

void WriteBackErrors::observe(const FileCall& call) {
    threads_.insert(call.thread);
    if (call.verb != Verb::release || !call.is_on_regular_file() ||
        (mapped_through_.empty() && unreported_.empty()))
        return;
    const pid_t process = ancestry_of(call.thread).process;
    add_copies_in(process);
    const size_t had_error = std::erase_if(unreported_, [&](const Holder& holder) {
        return holder.process == process && holder.descriptor == call.descriptor;
    });
    for (auto& [mapping, descriptor] : mapped_through_) {
        if (mapping.first != process || descriptor != call.descriptor) continue;
        descriptor = kClosed;
        if (had_error != 0) unreported_.insert({process, kClosed, mapping.second});
    }
}

void WriteBackErrors::note_mapping(const FileCall& map, NodeId node) {
    mapped_through_[{ancestry_of(map.thread).process, node}] = map.descriptor;
}

void WriteBackErrors::thread_ended(pid_t thread) {
    threads_.erase(thread);
    std::erase_if(mapped_through_, [&](const auto& one) { return one.first.first == thread; });
    std::erase_if(unreported_, [&](const Holder& holder) { return holder.process == thread; });
}

std::set<pid_t> WriteBackErrors::processes() const {
    std::set<pid_t> all;
    for (const pid_t thread : threads_) all.insert(ancestry_of(thread).process);
    return all;
}

void WriteBackErrors::raise(const FileCall& sync, NodeId node, const struct stat& file) {
    for (const pid_t process : processes())
        for (const OpenDescriptor& open : descriptors_of(process))
            if (inode_of(open.status) == inode_of(file))
                unreported_.insert({process, open.number, node});
    for (const auto& [mapping, descriptor] : mapped_through_)
        if (mapping.second == node && descriptor == kClosed)
            unreported_.insert({mapping.first, kClosed, node});
    take(sync, node);
}

bool WriteBackErrors::take(const FileCall& sync, NodeId node) {
    if (unreported_.empty()) return false;
    const pid_t process = ancestry_of(sync.thread).process;
    const auto mapping = mapped_through_.find({process, node});
    const int descriptor = sync.verb == Verb::sync_mapping && mapping != mapped_through_.end()
                               ? mapping->second
                               : sync.descriptor;
    const auto is_same = [&](const Holder& holder) {
        return holder.node == node && is_shared(holder, process, descriptor);
    };
    return std::erase_if(unreported_, is_same) > 0;
}

bool FaultPlan::is_chosen(FallibleCall::Kind kind, const std::string& path) {
    calls_.push_back({kind, counts_[kind]++, path});
    if (injection_.fault == Fault::none || kind != injection_.call.kind ||
        calls_.back().number != injection_.call.number)
        return false;
    has_injected_ = true;
    refusals_left_ = injection_.refusals;
    return true;
}

// A file system that copies on write can refuse an overwrite too.
bool FaultPlan::needs_space(const FileCall& call, NodeId node) {
    if (node == torn_) return std::exchange(torn_, 0) != 0;
    return call.verb == Verb::allocate ||
           call.offset >= static_cast<uint64_t>(call.status.value().st_size);
}

FaultPlan::Decision FaultPlan::decide_creation(const std::string& path) {
    if (is_chosen(FallibleCall::Kind::create, path)) return {injection_.fault};
    if (refusals_left_ == 0) return {};
    --refusals_left_;
    return {Fault::no_space};
}

FaultPlan::Decision FaultPlan::decide(const FileCall& call, NodeId node, const std::string& path) {
    using Kind = FallibleCall::Kind;
    const bool is_write = call.verb == Verb::write;
    if (call.verb == Verb::rename && is_chosen(Kind::rename, path)) return {injection_.fault};
    if (is_write || (call.verb == Verb::allocate && (call.flags & FALLOC_FL_PUNCH_HOLE) == 0)) {
        if (is_chosen(is_write ? Kind::write : Kind::allocate, path)) {
            torn_ = node;
            return {injection_.fault};
        }
        if (refusals_left_ > 0 && needs_space(call, node)) {
            --refusals_left_;
            return {Fault::no_space};
        }
    }
    const bool syncs =
        is_write ? (call.flags & O_DSYNC) != 0 : call.is_sync() && call.verb != Verb::sync_all;
    if (!syncs) return {};
    const bool is_first = is_chosen(Kind::sync, path);
    if (!is_first && !errors_.take(call, node)) return {};
    if (!is_write || injection_.fault == Fault::kill) return {injection_.fault, !is_first};
    return {injection_.fault == Fault::io ? Fault::late_io : Fault::late_no_space, !is_first};
}

}  // namespace cinnabar::crash::directory
