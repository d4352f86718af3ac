#include "crashkit/directory/record/limit_watch.hpp"

#include <linux/fiemap.h>
#include <linux/fs.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include <algorithm>
#include <array>

#include "crashkit/directory/model/call_text.hpp"
#include "crashkit/trace/paths.hpp"

namespace cinnabar::crash::directory {

namespace {

// False if the process is gone.
bool differs(const std::optional<struct stat>& ours, pid_t thread, const std::string& link) {
    const auto theirs = os::status_of(process_path(thread) + link);
    return theirs && ours && !os::is_same_file(theirs, *ours);
}

bool changes_content(const FileCall& call) {
    return call.is_on_regular_file() && (call.verb <= Verb::clone || call.maps_writable);
}

// The standard error is often redirected to a file, and a file without a name does not last.
bool is_lasting_file(const FileCall& call) {
    return call.is_on_regular_file() && call.status->st_nlink > 0 &&
           !os::is_same_file(os::status_of("/proc/self/fd/2"), *call.status) &&
           !relative_to("/proc", call.path) && !relative_to("/sys", call.path);
}

// It looks only at the first extents.
bool has_preallocated_blocks(const std::string& path) {
    constexpr uint32_t kExtentsMax = 64;
    alignas(fiemap) std::array<char, sizeof(fiemap) + kExtentsMax * sizeof(fiemap_extent)> bytes{};
    auto* const map = reinterpret_cast<fiemap*>(bytes.data());
    map->fm_length = FIEMAP_MAX_OFFSET;
    map->fm_flags = FIEMAP_FLAG_SYNC;  // New data lies in unwritten blocks until its write-back.
    map->fm_extent_count = kExtentsMax;
    if (::ioctl(open_to_read(path).get(), FS_IOC_FIEMAP, map) != 0) return false;
    return std::any_of(map->fm_extents, map->fm_extents + map->fm_mapped_extents,
                       [](const fiemap_extent& extent) {
                           return (extent.fe_flags & FIEMAP_EXTENT_UNWRITTEN) != 0;
                       });
}

bool is_ancestor(pid_t process, pid_t thread) {
    for (pid_t above = ancestry_of(thread).parent; above > 1 && above != ::getpid();
         above = ancestry_of(above).parent)
        if (above == process) return true;
    return false;
}

}  // namespace

void LimitWatch::observe_process(pid_t thread) {
    const std::string program = process_path(thread) + "/exe";
    const auto meet = [&](Limit limit) {
        recording_.meet(limit, in_quotes(link_target(program).value_or("")));
    };
    if (differs(own_root_, thread, "/root") || differs(own_mounts_, thread, "/ns/mnt"))
        meet(Limit::other_root);
    const auto file = os::status_of(program);
    if (!file || (file->st_mode & (S_ISUID | S_ISGID)) == 0) return;
    const auto process = os::status_of(process_path(thread));
    if (process && (((file->st_mode & S_ISUID) != 0 && file->st_uid != process->st_uid) ||
                    ((file->st_mode & S_ISGID) != 0 && file->st_gid != process->st_gid)))
        meet(Limit::privileges);
}

void LimitWatch::observe(const FileCall& call, NodeId node) {
    if (node != 0) return observe_inside(call, node);
    const bool syncs = call.verb == Verb::sync_file || call.verb == Verb::sync_data;
    if ((changes_content(call) || syncs) && is_lasting_file(call))
        recording_.meet(Limit::outside_file, in_quotes(call.path));
    if (call.verb != Verb::open || !call.status) return;
    const std::string name = last_name_of(call.path);
    if (name.starts_with("libasan.so") || name.starts_with("liblsan.so"))
        recording_.meet(Limit::leak_sanitizer);
}

void LimitWatch::observe_inside(const FileCall& call, NodeId node) {
    const auto meet = [&](Limit limit) {
        recording_.meet(limit,
                        in_quotes(relative_to(recording_.root, call.path).value_or(call.path)));
    };
    if (call.has_eventfd) meet(Limit::eventfd);
    if (call.control_block != 0 && (failing_.syncs || failing_.writes || failing_.kills))
        meet(Limit::asynchronous_failures);
    if (failing_.syncs && changes_content(call) && recording_.is_initial(node) &&
        changed_.insert(node).second && has_preallocated_blocks(call.handle))
        meet(Limit::preallocated_file);
}

// A parent that has written and then starts a child is taken to wait for it, as a shell does.
void LimitWatch::note_recorded(pid_t thread) {
    if (std::exchange(last_writer_, thread) == thread ||
        recording_.limits.contains(Limit::schedule))
        return;
    for (const pid_t other : writers_)
        if (other != thread && !is_ancestor(ancestry_of(other).process, thread))
            recording_.meet(Limit::schedule);
    writers_.insert(thread);
}

void LimitWatch::finish() {
    using Action = Call::Action;
    if (!recording_.outward_links.empty())
        recording_.meet(Limit::outward_link, in_quotes(*recording_.outward_links.begin()));
    std::set<NodeId> failed_files;
    const Call* failed_directory = nullptr;
    auto sync = recording_.syncs.begin();
    for (size_t index = 0; index < recording_.calls.size(); ++index) {
        const Call& call = recording_.calls[index];
        const auto meet = [&](Limit limit, const Call& example) {
            if (!recording_.limits.contains(limit))
                recording_.meet(limit, name_of_call(recording_, example));
        };
        for (; sync != recording_.syncs.end() && sync->time <= time_of(index); ++sync) {
            if (!sync->has_failed) continue;
            if (sync->kind == Sync::Kind::everything)
                recording_.meet(Limit::failed_syncfs);
            else if (recording_.nodes[sync->node].kind == Node::Kind::directory)
                failed_directory = &call;
            else
                failed_files.insert(sync->node);
        }
        if (is_restart(call)) failed_directory = nullptr;
        if (call.action == Action::store) meet(Limit::stores, call);
        if (call.action == Action::store && failed_files.contains(call.node))
            meet(Limit::stores_after_failure, call);
        if (call.action == Action::attributes) meet(Limit::attributes, call);
        if (failed_directory != nullptr &&
            (call.action == Action::sync || call.action == Action::print))
            meet(Limit::failed_directory_sync, *failed_directory);
    }
}

}  // namespace cinnabar::crash::directory
