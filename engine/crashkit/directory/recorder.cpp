#include "crashkit/directory/recorder.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>

#include "crashkit/directory/failures.hpp"
#include "crashkit/directory/links.hpp"
#include "crashkit/directory/paths.hpp"

namespace cinnabar::crash::directory {

namespace {

using Action = Call::Action;

// An append that a crash interrupts leaves one of at most so many sizes.
constexpr uint64_t kSizesPerAppend = 16;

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

std::string path_of(const os::Descriptor& file) {
    return link_target(descriptor_path(::getpid(), file.get())).value_or("");
}

}  // namespace

CallRecorder::CallRecorder(Recording& recording, uint64_t bytes_max)
    : recording_(recording),
      bytes_max_(bytes_max),
      inodes_(read_initial_state(recording, bytes_max)),
      names_(recording) {
    links_[kRoot] = 1;
    for (const Node& node : recording.nodes)
        for (const auto& [name, child] : node.entries) ++links_[child];
    for (const auto& [inode, node] : inodes_)
        if (node == kRoot) device_ = inode.first;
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
    auto node = node_for(path, status);
    if (!node) return 0;
    const auto id = static_cast<NodeId>(recording_.nodes.size());
    recording_.nodes.push_back(std::move(*node));
    inodes_[inode_of(status)] = id;
    links_[id] = 0;
    return id;
}

CallRecorder::LiveFile& CallRecorder::live(NodeId node) {
    const auto [at, is_new] = files_.try_emplace(node);
    if (is_new) at->second.size = recording_.nodes[node].size;
    return at->second;
}

Sectors CallRecorder::live_sectors(NodeId node, SectorRange range) {
    const LiveFile& file = live(node);
    Sectors written;
    for (auto at = file.sectors.lower_bound(range.first);
         at != file.sectors.end() && at->first < range.end; ++at)
        written.push_back({at->first, at->second});
    const SectorRange kept{range.first, std::min(range.end, file.kept)};
    return overlaid(sectors_in(recording_.nodes[node].sectors, kept), written);
}

Observer::Next CallRecorder::begin(const FileCall& call) {
    if (const auto outside = escape_of(call, recording_.outward_links))
        throw NotModelled("the workload was stopped before it changed " + in_quotes(*outside) +
                          " through a link that leads out of the directory; replace the link "
                          "with its target, or test a directory that contains both");
    const NodeId node = find(call.path, call.status);
    InFlight& flight = in_flight_[call.thread] = InFlight();
    flight.node = node;
    switch (call.verb) {
        case Verb::unmodelled: return Next::follow;
        case Verb::chmod: return node == 0 ? Next::ignore : Next::follow_alone;
        case Verb::write:
        case Verb::truncate:
        case Verb::allocate:
        case Verb::clone:
        case Verb::map: return begin_on_file(call, node);
        case Verb::open:
            if ((call.flags & O_TMPFILE) == O_TMPFILE)
                return node == 0 ? Next::ignore : Next::follow_alone;
            if (call.status)
                return (call.flags & O_TRUNC) != 0 ? begin_on_file(call, node) : Next::ignore;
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
    }
    // Other threads may write during a sync, which then does not cover their data.
    find_stores();
    flight.covers = recording_.changes.size();
    return Next::follow;
}

Observer::Next CallRecorder::begin_on_file(const FileCall& call, NodeId node) {
    if (node == 0 || !call.status || !S_ISREG(call.status->st_mode)) return Next::ignore;
    // Even a read-only mapping can be made writable later, if its descriptor is writable.
    if (call.verb == Verb::map && ((call.flags & O_ACCMODE) != O_RDWR || mapped_.contains(node)))
        return Next::ignore;
    if (static_cast<uint64_t>(call.status->st_size) != live(node).size)
        throw NotModelled("the size of " + in_quotes(call.path) +
                          " changed without a recorded call; stop other programs that use it");
    if (call.verb != Verb::write || (call.flags & O_DSYNC) != 0) find_stores();
    os::Descriptor file(::open(call.handle.c_str(), O_RDONLY | O_CLOEXEC));
    if (!file.valid() && (errno == ENOENT || errno == ESRCH)) return Next::ignore;
    if (!file.valid()) throw_system_error("cannot read " + in_quotes(call.path));
    in_flight_.at(call.thread).file = std::move(file);
    // A splice may wait for a pipe, whose writer then must not be held up.
    return call.function == std::string_view("splice") ? Next::follow : Next::follow_alone;
}

void CallRecorder::end(const FileCall& call, std::optional<int64_t> result) {
    InFlight flight = std::move(in_flight_.at(call.thread));
    if (result && *result < 0) {
        // A failed fallocate may have extended the file.
        if (call.verb == Verb::allocate) end_on_file(call, std::move(flight), 0);
        return;
    }
    switch (call.verb) {
        case Verb::unmodelled:
            throw NotModelled(std::string("the workload uses ") + call.function +
                              ", whose effects on files cannot be recorded; configure it to use "
                              "ordinary system calls");
        case Verb::chmod:
            if (struct stat status = {}; ::stat(call.handle.c_str(), &status) == 0)
                recording_.nodes[flight.node].mode = status.st_mode & 0777;
            return;
        case Verb::map: mapped_.emplace(flight.node, std::move(flight.file)); return;
        case Verb::write:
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
            if (result) end_sync(call, flight);
    }
}

void CallRecorder::end_on_file(const FileCall& call, InFlight flight, uint64_t length) {
    const bool is_write = call.verb == Verb::write;
    const SectorRange range =
        length == 0 ? SectorRange{0, 0} : recording_.store.range_of(call.offset, length);
    read_back(flight.node, flight.file.get(), range, is_write);
    add_call(is_write || call.verb == Verb::clone ? Action::write
             : call.verb == Verb::allocate        ? Action::allocate
                                                  : Action::truncate,
             flight.node, call.path);
    // O_SYNC includes the bit of O_DSYNC.
    if (is_write && (call.flags & O_DSYNC) != 0 && length != 0 && length != UINT64_MAX)
        recording_.syncs.push_back({Sync::Kind::data, time_of(recording_.calls.size()) - 1,
                                    recording_.changes.size(), flight.node, range});
}

void CallRecorder::end_open(const FileCall& call, InFlight flight, std::optional<int64_t> result) {
    if (flight.file.valid()) return end_on_file(call, std::move(flight), 0);
    if (!call.status) return end_on_names(call, 0);
    struct stat unnamed = {};
    if (result &&
        ::stat(descriptor_path(call.thread, static_cast<int>(*result)).c_str(), &unnamed) == 0)
        add_node("", unnamed);
}

void CallRecorder::end_sync(const FileCall& call, const InFlight& flight) {
    const auto add = [&](Sync::Kind kind, NodeId node, const std::string& path, SectorRange range) {
        recording_.syncs.push_back(
            {kind, time_of(recording_.calls.size()), flight.covers, node, range});
        add_call(Action::sync, node, path, "", call.function);
    };
    if (call.verb != Verb::sync_mapping)
        return add(call.verb == Verb::sync_file   ? Sync::Kind::file
                   : call.verb == Verb::sync_data ? Sync::Kind::data
                                                  : Sync::Kind::everything,
                   flight.node, call.path, {});
    // On overlayfs and btrfs, a mapping's device and inode may differ from those of its file.
    for (const MappedRange& range : mapped_ranges(call.thread, call.offset, call.length))
        for (const auto& [node, file] : mapped_)
            if (inode_of(status_of(file.get())) == Inode(range.device, range.inode) ||
                path_of(file) == range.path)
                add(Sync::Kind::data, node, range.path,
                    recording_.store.range_of(range.offset, range.length));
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
                             : name && node == 0 && status && node_for(call.path, *status);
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

void CallRecorder::find_stores() {
    for (auto at = mapped_.begin(); at != mapped_.end();) {
        const auto& [node, file] = *at;
        const size_t before = recording_.changes.size();
        record_sectors(node, file.get(), live(node).size, {});
        if (recording_.changes.size() > before) add_call(Action::store, node, path_of(file));
        // A file that has lost its last name can never get another.
        const bool is_deleted = links_.at(node) < 0 && status_of(file.get()).st_nlink == 0;
        at = is_deleted ? mapped_.erase(at) : std::next(at);
    }
}

void CallRecorder::read_back(NodeId node, int file, SectorRange range, bool is_write) {
    SectorStore& store = recording_.store;
    LiveFile& state = live(node);
    const auto size = static_cast<uint64_t>(status_of(file).st_size);
    record_sectors(node, file, size, range);
    if (size > state.size && is_write) {
        record_growth(node, state.size, size);
    } else if (size != state.size) {
        add_change({.kind = Change::Kind::resize, .node = node, .position = size});
        state.sectors.erase(state.sectors.lower_bound(store.count_for(size)), state.sectors.end());
        state.kept = std::min(state.kept, store.count_for(size));
        // The truncation itself zeroes the rest of its last sector.
        const uint64_t last = size / store.sector_bytes();
        std::string bytes(store[content_in(live_sectors(node, {last, last + 1}), last)].substr(
            0, size % store.sector_bytes()));
        bytes.resize(store.sector_bytes());
        state.sectors[last] = store.add(bytes);
    }
    state.size = size;
}

void CallRecorder::record_sectors(NodeId node, int file, uint64_t size, SectorRange range) {
    SectorStore& store = recording_.store;
    LiveFile& state = live(node);
    const Sectors before = live_sectors(node, range);
    store.compare(file, size, range, before, [&](uint64_t number, std::string_view bytes) {
        const bool appends = size > state.size && (number + 1) * store.sector_bytes() > state.size;
        const bool allocates = appends || content_in(before, number) == 0;
        const ContentId content = state.sectors[number] = store.add(bytes);
        add_change({Change::Kind::sector, appends, allocates, 0, node, content, number});
    });
}

// The intermediate sizes are sector boundaries, spaced by a power of two so that they include page
// boundaries.
void CallRecorder::record_growth(NodeId node, uint64_t from, uint64_t to) {
    uint64_t step = recording_.store.sector_bytes();
    while ((to - from) / step >= kSizesPerAppend) step *= 2;
    for (uint64_t size = (from / step + 1) * step; size < to; size += step)
        add_change({.kind = Change::Kind::growth, .appends = true, .node = node, .position = size});
    add_change({.kind = Change::Kind::growth, .node = node, .position = to});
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
    if (bytes > bytes_max_ || recording_.changes.size() + recording_.calls.size() >= UINT32_MAX)
        throw Failed(Errc::invalid_argument,
                     "the directory and the recording of the workload exceed " +
                         size_text(bytes_max_) +
                         "; shorten the workload, or raise the limit (--dir-size, bytes_max) if "
                         "that much memory is free");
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
        add_call(Action::print, 0, "");
    }
}

void CallRecorder::finish() {
    find_stores();
    std::vector<const Change*> all;
    all.reserve(recording_.changes.size());
    for (const Change& change : recording_.changes) all.push_back(&change);
    DirectoryState replayed(recording_);
    replayed.apply(all);
    if (const auto difference = first_difference(recording_, replayed, recording_.root))
        throw NotModelled("the recorded calls do not reproduce the directory: " + *difference +
                          "; a program outside the workload changed it, or the workload used a "
                          "call that is not traced");
}

}  // namespace cinnabar::crash::directory
