#include "crashkit/directory/record/recorder.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>

#include "crashkit/directory/model/call_text.hpp"
#include "crashkit/directory/record/links.hpp"
#include "crashkit/trace/failures.hpp"
#include "crashkit/trace/paths.hpp"

namespace cinnabar::crash::directory {

namespace {

using Action = Call::Action;

constexpr const char* kAsynchronousSync = "asynchronous sync";

std::optional<struct stat> status_at(const std::string& path) {
    struct stat status = {};
    return ::lstat(path.c_str(), &status) == 0 ? std::optional(status) : std::nullopt;
}

struct stat status_of(int file) {
    struct stat status = {};
    if (::fstat(file, &status) != 0) throw_system_error("cannot read a file of the directory");
    return status;
}

// For a thread that died in a call on names.
bool took_effect(const FileCall& call) {
    const auto now = status_at(call.path);
    if (!now || !call.status) return now.has_value() != call.status.has_value();
    return inode_of(*now) != inode_of(*call.status);
}

std::vector<uint32_t> sectors_since(const Recording& recording, size_t first_change) {
    std::vector<uint32_t> sectors;
    for (size_t index = first_change; index < recording.changes.size(); ++index)
        if (recording.changes[index].kind == Change::Kind::sector)
            sectors.push_back(static_cast<uint32_t>(index));
    return sectors;
}

std::string path_of(const os::Descriptor& file) {
    return link_target(descriptor_path(::getpid(), file.get())).value_or("");
}

// Linux ignores an msync of a mapping whose descriptor was opened only for reading.
bool can_sync(const MappedRange& range) {
    const auto link = range.is_writable ? std::nullopt : status_at(range.link);
    return range.is_shared && (!link || (link->st_mode & S_IWUSR) != 0);
}

bool is_temporary(const FileCall& open) {
    return (open.flags & O_TMPFILE) == O_TMPFILE;
}

// It is the same for all variants of a call, and on all architectures.
std::string function_name(const FileCall& call) {
    switch (call.verb) {
        case Verb::write: return "write";
        case Verb::rename: return "rename";
        case Verb::link: return "link";
        case Verb::open: return is_temporary(call) ? "open with O_TMPFILE" : "creation";
        case Verb::create: return "creation";
        default: return call.function;
    }
}

}  // namespace

CallRecorder::CallRecorder(Recording& recording, const DirectoryOptions& options,
                           Injection injection)
    : recording_(recording),
      options_(options),
      faults_(std::move(injection)),
      inodes_(read_initial_state(recording, options.bytes_max)),
      names_(recording) {
    links_[kRoot] = 1;
    for (const Node& node : recording.nodes)
        for (const auto& [name, child] : node.entries) ++links_[child];
    for (const auto& [inode, node] : inodes_)
        if (node == kRoot) device_ = inode.first;
}

bool CallRecorder::can_be_restored() const {
    return std::ranges::all_of(inodes_, [&](const auto& known) {
        const Node& node = recording_.nodes[known.second];
        const bool is_contained =
            node.kind == Node::Kind::directory
                ? known.first.first == device_
                : node.links == static_cast<uint64_t>(links_.at(known.second));
        return is_contained && (::geteuid() == 0 || (node.attributes.owner == ::geteuid() &&
                                                     (node.attributes.group == ::getegid() ||
                                                      ::group_member(node.attributes.group) != 0)));
    });
}

// Nothing if the path is not inside the directory.
std::optional<Name> CallRecorder::name_of(const std::string& path) const {
    const auto inside = relative_to(recording_.root, path);
    if (!inside || inside->empty()) return std::nullopt;
    const NodeId parent = find(parent_of(path), std::nullopt);
    return parent == 0 ? std::nullopt : std::optional(Name(parent, last_name_of(path)));
}

// The inode finds a file that is unlinked, or that was opened by a hard link from outside. The
// number of an inode without a link may have been reused by a file elsewhere.
NodeId CallRecorder::find(const std::string& path, const std::optional<struct stat>& status) const {
    if (path == recording_.root) return kRoot;
    if (const auto name = name_of(path))
        if (const NodeId node = names_.node_at(*name); node != 0) return node;
    const auto known = status ? inodes_.find(inode_of(*status)) : inodes_.end();
    if (known == inodes_.end()) return 0;
    const bool is_unlinked = status->st_nlink == 0 && relative_to(recording_.root, path);
    return is_unlinked || links_.at(known->second) > 0 ? known->second : 0;
}

NodeId CallRecorder::add_node(const std::string& path, const struct stat& status) {
    const auto id = static_cast<NodeId>(recording_.nodes.size());
    recording_.nodes.push_back(node_for(path, status));
    inodes_[inode_of(status)] = id;
    links_[id] = 0;
    return id;
}

bool CallRecorder::has_sync(uint64_t first, uint64_t end) const {
    const auto sync = std::ranges::lower_bound(recording_.syncs, time_of(first), {}, &Sync::time);
    return sync != recording_.syncs.end() && sync->time < time_of(end);
}

Observer::Next CallRecorder::begin(const FileCall& call) {
    // The many runs with a failing call would take too long.
    if (options_.replies_acknowledge && faults_.injection().fault == Fault::none &&
        replies_.should_postpone(call))
        return Next::postpone;
    find_completions(call);
    faults_.errors().observe(call);
    if (call.verb == Verb::exit || call.verb == Verb::release_all)
        limits_.observe_process(call.thread);
    if ((call.verb == Verb::evict || call.verb == Verb::receive) && call.is_on_regular_file())
        evict_for(call);
    if (call.verb == Verb::release_all ||
        (call.verb == Verb::open && call.path.find(".so") != call.path.npos))
        call_sites_.forget();
    // A reply may acknowledge stores to a mapping.
    if (call.is_communication() && call.verb <= Verb::send) find_stores();
    if (options_.replies_acknowledge && replies_.begin(call)) return Next::follow;
    if (call.is_communication()) return Next::ignore;
    return begin_call(call, in_flight_[call.thread] = InFlight());
}

Observer::Next CallRecorder::begin_call(const FileCall& call, InFlight& flight) {
    if (const auto outside = escape_of(call, recording_.outward_links))
        throw NotModelled("the workload was stopped before it changed " + in_quotes(*outside) +
                          " through a link that leads out of the directory; replace the link "
                          "with its target, or test a directory that contains both");
    const NodeId node = find(call.path, call.status);
    flight.node = node;
    limits_.observe(call, node);
    switch (call.verb) {
        case Verb::set_up_ring:
        case Verb::unmodelled: return Next::follow;
        case Verb::submit: return begin_submission(call, flight);
        case Verb::attributes: return node == 0 ? Next::ignore : Next::follow_alone;
        case Verb::write:
        case Verb::truncate:
        case Verb::allocate:
        case Verb::clone:
        case Verb::map: return begin_on_file(call, flight);
        case Verb::open:
            if (is_temporary(call)) return node == 0 ? Next::ignore : Next::follow_alone;
            if (call.status)
                return (call.flags & O_TRUNC) != 0 ? begin_on_file(call, flight) : Next::ignore;
            return (call.flags & O_CREAT) != 0 && name_of(call.path) ? Next::follow_alone
                                                                     : Next::ignore;
        case Verb::link:
        case Verb::rename: flight.node = find(call.source, status_at(call.source)); [[fallthrough]];
        case Verb::create:
        case Verb::remove:
            if (node == 0 && flight.node == 0 && !name_of(call.path)) return Next::ignore;
            find_stores();
            return Next::follow_alone;
        case Verb::sync_file:
        case Verb::sync_data:
            if (node == 0) return Next::ignore;
            break;
        case Verb::sync_system:
            if (!call.status || call.status->st_dev != device_) return Next::ignore;
            break;
        case Verb::sync_mapping:
        case Verb::sync_all: break;
        default: return Next::ignore;
    }
    // Other threads may write during a sync, which then does not cover their data.
    find_stores();
    flight.covers = recording_.changes.size();
    flight.too_late = parts_.sectors_of(call.verb >= Verb::sync_mapping ? 0 : node);
    return Next::follow;
}

Observer::Next CallRecorder::begin_on_file(const FileCall& call, InFlight& flight) {
    const NodeId node = flight.node;
    if (node == 0 || !call.is_on_regular_file()) return Next::ignore;
    // Even a read-only mapping can be made writable later, if its descriptor is writable.
    if (call.verb == Verb::map && (call.flags & O_ACCMODE) != O_RDWR) return Next::ignore;
    if (static_cast<uint64_t>(call.status->st_size) != files_.size_of(node))
        throw NotModelled("the size of " + in_quotes(call.path) +
                          " changed without a recorded call; stop other programs that use it");
    if (call.verb != Verb::write || (call.flags & O_DSYNC) != 0) find_stores();
    os::Descriptor file = open_to_read(call.handle);
    if (!file.valid() && (errno == ENOENT || errno == ESRCH)) return Next::ignore;
    if (!file.valid()) throw_system_error("cannot read " + in_quotes(call.path));
    flight.file = std::move(file);
    // A splice may wait for a pipe, whose writer then must not be held up.
    return call.is("splice") ? Next::follow : Next::follow_alone;
}

Observer::Next CallRecorder::begin_submission(const FileCall& call, InFlight& flight) {
    Next next = Next::ignore;
    for (const FileCall& part : call.parts) {
        InFlight of_part;
        of_part.context = call.offset;
        if (part.path.empty() || begin_call(part, of_part) == Next::ignore) continue;
        flight.parts.emplace(part.control_block, std::move(of_part));
        next = Next::follow_alone;
    }
    return next;
}

// A name that exists already gives EEXIST on a full disk too. `node` is the source of a link.
bool CallRecorder::creates(const FileCall& call, NodeId node) const {
    if (call.verb == Verb::open && is_temporary(call)) return true;
    if (call.status || !name_of(call.path)) return false;
    if (call.verb == Verb::link) return node != 0 || name_of(call.source);
    return call.verb == Verb::open || call.verb == Verb::create;
}

Fault CallRecorder::fault_for(const FileCall& call) {
    if (call.verb == Verb::set_up_ring) return Fault::unsupported;
    if (call.is_communication()) return Fault::none;
    InFlight& flight = in_flight_.at(call.thread);
    const std::vector<SyncedRange> ranges = ranges_of_sync(call, flight.node);
    if (ranges.empty()) return Fault::none;
    flight.injected = creates(call, flight.node)
                          ? faults_.decide_creation(call.path)
                          : faults_.decide(call, ranges[0].node, ranges[0].path);
    if (flight.injected.fault == Fault::kill)
        add_call(Action::failure, ranges[0].node, ranges[0].path, call.source,
                 "kill before the " + function_name(call));
    return flight.injected.fault;
}

void CallRecorder::end(const FileCall& call, std::optional<int64_t> result) {
    if (call.is_communication()) return replies_.end(call, result);
    const size_t before = recording_.calls.size();
    end_call(call, std::move(in_flight_.at(call.thread)), result);
    if (recording_.calls.size() == before) return;
    if (Call& made = recording_.calls.back();
        made.action >= Action::create && made.action <= Action::remove)
        if (const auto parent = status_at(parent_of(name_of(call.path) ? call.path : call.source)))
            made.modified = modification_time(*parent);
    if (!result) return;
    replies_.note_recorded(call.thread);
    limits_.note_recorded(call.thread);
    const auto [site, is_new] = site_numbers_.try_emplace(
        call_sites_.of(call.thread), static_cast<uint32_t>(recording_.sites.size()));
    if (is_new) recording_.sites.push_back(site->first.source);
    for (Call& made : std::span(recording_.calls).subspan(before)) made.site = site->second;
}

void CallRecorder::before_any_call(pid_t thread, uint64_t number) {
    if (may_show_events(number)) parts_.note_events_shown(thread);
}

void CallRecorder::before_signal(int signal) {
    if (signal != SIGCHLD && signal != SIGURG) replies_.note_signal();
}

void CallRecorder::thread_ended(pid_t thread) {
    FileCall exit;
    exit.verb = Verb::exit;
    exit.thread = thread;
    find_completions(exit);
    replies_.thread_ended(thread);
    limits_.thread_ended(thread);
    faults_.errors().thread_ended(thread);
    call_sites_.forget();
}

void CallRecorder::end_in_error(const FileCall& call, InFlight flight, int error) {
    if (call.verb == Verb::set_up_ring) recording_.asks_for_io_uring = true;
    // A failed fallocate may have extended the file.
    const bool is_injected = flight.injected.fault != Fault::none;
    if (call.verb == Verb::allocate && !is_injected) return end_on_file(call, std::move(flight), 0);
    if (call.is_sync() && (error == EIO || error == ENOSPC || error == EDQUOT))
        return end_sync(call, flight, error);
    if (!is_injected) return;
    // A file that could not be created gets a node without a name, so that a report can refer to
    // it.
    if (flight.node == 0 && creates(call, 0)) {
        flight.node = static_cast<NodeId>(recording_.nodes.size());
        recording_.nodes.emplace_back();
    }
    add_call(Action::failure, flight.node, call.path, call.source,
             failure_text(function_name(call), error));
}

void CallRecorder::end_call(const FileCall& call, InFlight flight, std::optional<int64_t> result) {
    if (result && *result < 0)
        return end_in_error(call, std::move(flight), static_cast<int>(-*result));
    switch (call.verb) {
        case Verb::unmodelled:
            throw NotModelled(std::string("the workload uses ") + call.function +
                              ", whose effects on files cannot be recorded; configure it to use "
                              "ordinary system calls");
        case Verb::attributes: return end_attributes(call, flight.node);
        case Verb::submit: return end_submission(call, std::move(flight));
        case Verb::map: return end_map(call, std::move(flight));
        case Verb::write:
            if (flight.injected.fault == Fault::short_write)
                add_call(Action::failure, flight.node, call.path, "", "short write");
            return end_on_file(call, std::move(flight),
                               result ? static_cast<uint64_t>(*result) : UINT64_MAX);
        case Verb::truncate: return end_on_file(call, std::move(flight), 0);
        case Verb::allocate:
            if ((call.flags & (FALLOC_FL_COLLAPSE_RANGE | FALLOC_FL_INSERT_RANGE)) != 0)
                throw NotModelled("the workload moves data within " + in_quotes(call.path) +
                                  " with fallocate, which is not modelled");
            [[fallthrough]];
        case Verb::clone: return end_on_file(call, std::move(flight), call.length);
        case Verb::open: return end_open(call, std::move(flight), result);
        case Verb::create:
        case Verb::link:
        case Verb::rename:
        case Verb::remove:
            if (result || took_effect(call)) end_on_names(call, flight.node);
            return;
        default:
            if (result && call.is_sync()) end_sync(call, flight, 0);
    }
}

void CallRecorder::end_on_file(const FileCall& call, InFlight flight, uint64_t length) {
    const bool is_write = call.verb == Verb::write;
    const SectorRange range =
        length == 0 ? SectorRange{0, 0} : recording_.store.range_of(call.offset, length);
    const struct stat status = status_of(flight.file.get());
    auto size = static_cast<uint64_t>(status.st_size);
    // The later parts of a submission are in the file already.
    if (call.control_block != 0)
        size = std::min(size, std::max(files_.size_of(flight.node), call.offset + length));
    const size_t first_change = recording_.changes.size();
    files_.read_back(flight.node, flight.file.get(), size, range, is_write);
    FailedPages& pages = files_.failed_pages(flight.node);
    if (is_write) {
        pages.note_write(range);
        files_.record_pages_again(flight.node, first_change, range, (call.flags & O_DIRECT) != 0);
    } else if (call.verb == Verb::allocate && (call.flags & ~uint64_t{FALLOC_FL_KEEP_SIZE}) == 0) {
        pages.note_allocation(range);
    } else {
        pages.take(range, false);
    }
    add_call(is_write || call.verb == Verb::clone ? Action::write
             : call.verb == Verb::allocate        ? Action::allocate
                                                  : Action::truncate,
             flight.node, call.path);
    recording_.calls.back().modified = modification_time(status);
    if (!is_write || length == 0 || length == UINT64_MAX) return;
    std::optional<Sync> sync;
    // O_SYNC includes the bit of O_DSYNC.
    if ((call.flags & O_DSYNC) != 0)
        sync = {Sync::Kind::data, time_of(recording_.calls.size()) - 1, recording_.changes.size(),
                flight.node, files_.synced_by_write(flight.node, range)};
    if (const Fault fault = flight.injected.fault;
        sync && (fault == Fault::late_io || fault == Fault::late_no_space)) {
        sync->range = pages_of(recording_.store, range);
        return add_failed_sync(call, flight, *std::move(sync), call.path,
                               failure_text("synchronous write", error_of(fault)));
    }
    if (may_outlast_submission(call))
        parts_.add({call.thread, flight.context, call.completion, flight.node, call.path,
                    sectors_since(recording_, first_change), std::move(sync), call.has_eventfd});
    else if (sync)
        add_sync(*std::move(sync));
}

void CallRecorder::end_open(const FileCall& call, InFlight flight, std::optional<int64_t> result) {
    if (flight.file.valid()) return end_on_file(call, std::move(flight), 0);
    if (!call.status) return end_on_names(call, 0);
    if (!result) return;
    const std::string handle = descriptor_path(call.thread, static_cast<int>(*result));
    if (struct stat unnamed = {}; ::stat(handle.c_str(), &unnamed) == 0) add_node(handle, unnamed);
}

// A call that changes nothing, as root's fchown to itself, is left out.
void CallRecorder::end_attributes(const FileCall& call, NodeId node) {
    struct stat status = {};
    if ((call.descriptor < 0 ? ::lstat : ::stat)(call.handle.c_str(), &status) != 0) return;
    Attributes after = attributes_at(call.handle, status), before = names_.attributes_of(node);
    if (call.status) before.modified = modification_time(*call.status);
    if (after == before) return;
    recording_.attribute_changes.push_back(
        {static_cast<uint32_t>(recording_.calls.size()), node, std::move(after)});
    names_.apply_attributes(kNever);
    add_call(Action::attributes, node, call.path);
}

// Where a store of the same bytes cannot be seen, a program that maps a file for writing after a
// failed sync is assumed to repeat its stores.
void CallRecorder::end_map(const FileCall& call, InFlight flight) {
    const size_t before = recording_.changes.size();
    if (call.maps_writable && !files_.sees_all_stores(flight.node))
        files_.record_pages_again(flight.node, before,
                                  recording_.store.range_of(call.offset, call.length));
    if (recording_.changes.size() > before) {
        add_store(flight.node, flight.file);
        has_assumed_stores_ = true;
    }
    faults_.errors().note_mapping(call, flight.node);
    mapped_.try_emplace(flight.node, std::move(flight.file));
}

// A sync does not cover the writes that are submitted with it.
void CallRecorder::end_submission(const FileCall& call, InFlight flight) {
    for (const FileCall& part : call.parts)
        if (auto of_part = flight.parts.extract(part.control_block))
            end_call(part, std::move(of_part.mapped()),
                     static_cast<int64_t>(std::min<uint64_t>(part.length, INT64_MAX)));
}

std::vector<CallRecorder::SyncedRange> CallRecorder::ranges_of_sync(const FileCall& call,
                                                                    NodeId node) const {
    if (call.verb != Verb::sync_mapping) return {{node, call.path}};
    std::vector<SyncedRange> ranges;
    // On overlayfs and btrfs, a mapping's device and inode may differ from those of its file.
    for (const MappedRange& range : mapped_ranges(call.thread, call.offset, call.length))
        for (const auto& [mapped, file] : mapped_)
            if (can_sync(range) &&
                (inode_of(status_of(file.get())) == Inode(range.device, range.inode) ||
                 path_of(file) == range.path))
                ranges.push_back(
                    {mapped, range.path, recording_.store.range_of(range.offset, range.length)});
    return ranges;
}

void CallRecorder::end_sync(const FileCall& call, const InFlight& flight, int error) {
    const Sync::Kind kind = call.verb == Verb::sync_file     ? Sync::Kind::file
                            : call.verb >= Verb::sync_system ? Sync::Kind::everything
                                                             : Sync::Kind::data;
    const std::string function = call.is("io_submit") ? kAsynchronousSync : call.function;
    for (const auto& [node, path, range] : ranges_of_sync(call, flight.node)) {
        Sync sync{kind, time_of(recording_.calls.size()), flight.covers, node, range};
        sync.too_late = flight.too_late;
        if (may_outlast_submission(call))
            return parts_.add({call.thread,
                               flight.context,
                               call.completion,
                               node,
                               path,
                               {},
                               std::move(sync),
                               call.has_eventfd});
        if (error != 0) {
            add_failed_sync(call, flight, std::move(sync), path, failure_text(function, error));
            continue;
        }
        add_sync(std::move(sync));
        add_call(Action::sync, node, path, "", function);
    }
}

void CallRecorder::add_sync(Sync sync) {
    files_.note_sync(sync);
    recording_.syncs.push_back(std::move(sync));
}

void CallRecorder::add_failed_sync(const FileCall& call, const InFlight& flight, Sync sync,
                                   const std::string& path, const std::string& text) {
    const NodeId node = sync.node;
    sync.has_failed = true;
    sync.time = time_of(recording_.calls.size());
    add_call(Action::failure, node, path, "", text);
    if (flight.injected.is_report) return;
    files_.note_failed_sync(sync, options_.model);
    recording_.syncs.push_back(std::move(sync));
    if (flight.injected.fault == Fault::none || files_.failed_pages(node).sectors().empty()) return;
    const std::string handle = call.verb == Verb::sync_mapping
                                   ? descriptor_path(::getpid(), mapped_.at(node).get())
                                   : call.handle;
    const os::Descriptor file = open_to_read(handle);
    if (!file.valid()) return;  // The thread has died.
    faults_.errors().raise(call, node, status_of(file.get()));
    files_.watch_stores(node, file.get());
    if (faults_.injection().evicts) evict(node, handle, {SectorRange()});
}

// A direct read shows the device, so the failed pages are evicted before it. The advice to drop
// pages leaves those that a process has mapped.
void CallRecorder::evict_for(const FileCall& call) {
    const auto known = inodes_.find(inode_of(call.status.value()));
    if (known == inodes_.end() || links_.at(known->second) <= 0 ||
        files_.failed_pages(known->second).sectors().empty())
        return;
    if (call.verb == Verb::receive) {
        const int flags =
            ::fcntl(copy_of(ancestry_of(call.thread).process, call.descriptor).get(), F_GETFL);
        if (flags < 0 || (flags & O_DIRECT) == 0) return;
        return evict(known->second, call.handle, {SectorRange()});
    }
    const SectorStore& store = recording_.store;
    std::vector<SectorRange> pages =
        files_.failed_pages(known->second)
            .pages_in(store,
                      store.range_of(call.offset, call.length == 0 ? UINT64_MAX : call.length));
    const auto path = link_target(call.handle);
    for (const pid_t process : faults_.errors().processes())
        for (const MappedRange& range : mapped_ranges(process))
            if (range.path == path)
                std::erase_if(pages, [&](SectorRange page) {
                    return has_page(process, range, page.first * store.sector_bytes());
                });
    evict(known->second, call.handle, pages);
}

void CallRecorder::evict(NodeId node, const std::string& handle,
                         const std::vector<SectorRange>& ranges) {
    find_stores();
    const size_t before = recording_.changes.size();
    for (const SectorRange range : ranges) files_.evict(node, handle, range);
    if (recording_.changes.size() == before) return;
    recording_.syncs.push_back(
        {Sync::Kind::eviction, time_of(recording_.calls.size()), recording_.changes.size(), node});
    add_call(Action::evict, node, link_target(handle).value_or(""));
    if (struct stat status = {}; ::stat(handle.c_str(), &status) == 0)
        recording_.calls.back().modified = modification_time(status);
}

// `node` is the file that is linked, renamed or removed.
void CallRecorder::end_on_names(const FileCall& call, NodeId node) {
    if ((node == kRoot && call.verb != Verb::link) || call.path == recording_.root)
        throw NotModelled(
            "the workload removes or renames the tested directory itself; test its "
            "parent instead");
    const auto name = name_of(call.path);
    if (call.verb == Verb::remove) {
        if (!name || node == 0) return;
        record_naming(node, {{{*name, 0}}});
        faults_.free_space();
        return add_call(Action::remove, node, call.path);
    }
    const auto status = status_at(call.path);
    const bool creates = call.verb == Verb::open || call.verb == Verb::create;
    if (creates && status) node = add_node(call.path, *status);
    // A file from O_TMPFILE gets its first name.
    if (call.verb == Verb::link && node == 0 && status && name_of(call.source) &&
        inodes_.contains(inode_of(*status)))
        node = inodes_.at(inode_of(*status));
    const bool imports = (call.flags & RENAME_EXCHANGE) != 0 && call.verb == Verb::rename
                             ? name.has_value() != name_of(call.source).has_value()
                             : name && node == 0 && status;
    if (imports)
        throw NotModelled("the workload moves or links " + in_quotes(call.source) + " to " +
                          in_quotes(call.path) +
                          " across the edge of the tested directory, so it is not known which of "
                          "its data is durable; test a directory that contains both");
    if (call.verb == Verb::rename) return end_rename(call, node);
    if (!name || node == 0) return;
    if (const Node& made = recording_.nodes[node]; made.kind == Node::Kind::symlink)
        note_if_outward(recording_.root, *relative_to(recording_.root, call.path), made.target,
                        recording_.outward_links);
    record_naming(node, {{{*name, node}}});
    add_call(creates ? Action::create : Action::link, node, call.path, call.source);
}

void CallRecorder::end_rename(const FileCall& call, NodeId moved) {
    const auto from = name_of(call.source), to = name_of(call.path);
    const NodeId replaced = to ? names_.node_at(*to) : 0;
    if (replaced == moved) return;  // A rename between two links to one file does nothing.
    const bool exchanges = (call.flags & RENAME_EXCHANGE) != 0;
    Naming naming{{}, replaced != 0 && !exchanges};
    if (from) naming.names.emplace_back(*from, exchanges ? replaced : 0);
    if (to) naming.names.emplace_back(*to, moved);
    if (naming.names.empty()) return;
    record_naming(moved, std::move(naming));
    add_call(Action::rename, moved, call.path, call.source);
}

void CallRecorder::find_completions(const FileCall& call) {
    for (PartsInProgress::Part& part : parts_.take_completed(call)) {
        if (!part.sync) continue;
        part.sync->time = time_of(recording_.calls.size());
        add_sync(*std::move(part.sync));
        add_call(Action::sync, part.node, part.path, "", kAsynchronousSync);
        replies_.note_recorded(part.thread);
    }
}

void CallRecorder::find_stores() {
    for (auto at = mapped_.begin(); at != mapped_.end();) {
        const auto& [node, file] = *at;
        const size_t before = recording_.changes.size();
        files_.record_stores(node, file.get());
        if (recording_.changes.size() > before) add_store(node, file);
        // A file that has lost its last name can never get another.
        const bool is_deleted = links_.at(node) < 0 && status_of(file.get()).st_nlink == 0;
        at = is_deleted ? mapped_.erase(at) : std::next(at);
    }
}

void CallRecorder::add_store(NodeId node, const os::Descriptor& file) {
    add_call(Action::store, node, path_of(file));
    recording_.calls.back().modified = modification_time(status_of(file.get()));
}

// A link count is negative once the node has lost its last name, and zero before its first.
void CallRecorder::record_naming(NodeId node, Naming naming) {
    for (const auto& [name, linked] : naming.names)
        if (linked != 0) ++links_.at(linked);
    for (const auto& [name, linked] : naming.names)
        if (const NodeId before = names_.node_at(name); before != 0 && --links_.at(before) == 0)
            links_.at(before) = -1;
    recording_.namings.push_back(std::move(naming));
    add_change(
        {.kind = Change::Kind::naming, .node = node, .position = recording_.namings.size() - 1});
    const Change* const change = &recording_.changes.back();
    names_.apply({&change, 1});
}

void CallRecorder::add_change(Change change) {
    change.call = static_cast<uint32_t>(recording_.calls.size());
    recording_.changes.push_back(change);
    check_size();
}

void CallRecorder::add_call(Action action, NodeId node, const std::string& path,
                            const std::string& source, std::string function) {
    const auto shown = [&](const std::string& absolute) {
        return relative_to(recording_.root, absolute).value_or(absolute);
    };
    recording_.calls.push_back(
        {action, std::move(function), shown(path), shown(source), node, recording_.output.size()});
    check_size();
}

void CallRecorder::check_size() const {
    const SectorStore& store = recording_.store;
    constexpr uint64_t bytes_per_index_entry = 96;
    const uint64_t bytes = store.size() * store.sector_bytes() + 2 * recording_.output.size() +
                           recording_.changes.size() * (sizeof(Change) + bytes_per_index_entry) +
                           recording_.calls.size() * sizeof(Call);
    if (bytes > options_.bytes_max ||
        recording_.changes.size() + recording_.calls.size() >= UINT32_MAX)
        throw_error(Errc::invalid_argument,
                    "the directory and the recording of the workload exceed " +
                        size_text(options_.bytes_max) +
                        "; shorten the workload, or raise the limit (--dir-size, bytes_max) if "
                        "that much memory is free");
}

bool CallRecorder::before_output(const FileCall& call) {
    find_completions(call);
    find_stores();
    if (!options_.replies_acknowledge) return false;
    const Replies::Date date = replies_.date_output(call);
    if (date.may_hide_early_reply) recording_.may_hide_early_reply = true;
    const auto later = std::span(recording_.calls).subspan(date.calls);
    if (std::ranges::any_of(later, [](const Call& made) { return made.action != Action::print; }))
        recording_.has_output_dated_back = true;
    if (call.forwards()) return false;  // It may wait for its input.
    output_date_ = date.calls;
    return true;
}

// Each line is a call of its own.
void CallRecorder::output(std::string_view bytes) {
    if (recording_.output.empty() || recording_.output.back() == '\n')
        recording_.outputs.push_back(time_of(recording_.calls.size()));
    while (!bytes.empty()) {
        const std::string_view line =
            bytes.substr(0, std::min(bytes.find('\n'), bytes.size() - 1) + 1);
        bytes.remove_prefix(line.size());
        recording_.output += line;
        print_dates_.push_back(output_date_.value_or(recording_.calls.size()));
        add_call(Action::print, 0, "");
    }
}

// An unfinished line has promised nothing, and must not join the first line of the next run.
void CallRecorder::note_restart() {
    recording_.output.erase(recording_.output.rfind('\n') + 1);
    for (Call& call : recording_.calls)
        call.printed = std::min<uint64_t>(call.printed, recording_.output.size());
    find_stores();
    faults_.free_space();
    limits_.note_restart();
    add_call(Action::failure, 0, "", "", kRestart);
}

void CallRecorder::finish() {
    find_stores();
    limits_.finish();
    for (const Replies::Limit limit : replies_.limits())
        recording_.meet(limit == Replies::Limit::between_threads ? Limit::reply_between_threads
                        : limit == Replies::Limit::shared_memory ? Limit::reply_in_shared_memory
                                                                 : Limit::sockets_as_one);
    move_prints(recording_, print_dates_);
    if (const auto difference =
            first_difference(recording_, final_state_of(recording_), recording_.root))
        throw NotModelled("the recorded calls do not reproduce the directory: " + *difference +
                          "; a program outside the workload changed it, or the workload used a "
                          "call that is not traced");
}

}  // namespace cinnabar::crash::directory
