#include "crashkit/directory/record/snapshot.hpp"

#include <fcntl.h>

#include <algorithm>
#include <filesystem>
#include <forward_list>
#include <vector>

#include "crashkit/directory/record/links.hpp"
#include "crashkit/trace/failures.hpp"
#include "crashkit/trace/paths.hpp"
#include "os/file.hpp"

namespace cinnabar::crash::directory {

namespace {

constexpr uint64_t kBytesPerEntry = 512;  // An estimate of the memory that a node takes.

struct RealEntry {
    struct stat status = {};
    Node node;
};

std::map<std::string, RealEntry> real_entries_of(const std::string& directory) {
    std::map<std::string, RealEntry> entries;
    std::error_code error;
    for (const auto& entry : std::filesystem::directory_iterator(directory, error)) {
        struct stat status = {};
        if (::lstat(entry.path().c_str(), &status) != 0)
            throw_system_error("cannot read " + in_quotes(entry.path().native()));
        entries[entry.path().filename()] = {status, node_for(entry.path(), status)};
    }
    if (error)
        throw_error(Errc::io, "cannot read " + in_quotes(directory) + ": " + error.message());
    return entries;
}

os::Descriptor opened(const std::string& path) {
    os::Descriptor file = open_to_read(path);
    if (!file.valid()) throw_system_error("cannot read " + in_quotes(path));
    return file;
}

std::optional<std::string> file_difference(const Recording& recording, const DirectoryState& state,
                                           NodeId node, const std::string& path, uint64_t size) {
    if (size != state.file(node)->size)
        return " has " + std::to_string(size) + " bytes instead of " +
               std::to_string(state.file(node)->size);
    std::optional<std::string> difference;
    recording.store.compare(opened(path).get(), size, {}, state.sectors_of(node, {}),
                            [&](uint64_t number, std::string_view) {
                                if (!difference)
                                    difference =
                                        " differs in the sector at " +
                                        std::to_string(number * recording.store.sector_bytes());
                            });
    return difference;
}

std::optional<std::string> difference_below(const Recording& recording, const DirectoryState& state,
                                            NodeId directory, const std::string& path) {
    const Unlocked listable(path, S_IRUSR | S_IXUSR);
    const auto real = real_entries_of(path);
    const auto expected = state.entries_of(directory);
    for (const auto& [name, entry] : real)
        if (!expected.contains(name)) return in_quotes(joined(path, name)) + " is unexpected";
    for (const auto& [name, node] : expected) {
        const std::string below = joined(path, name);
        const auto found = real.find(name);
        if (found == real.end()) return in_quotes(below) + " is missing";
        const Node &is = found->second.node, &wanted = recording.nodes[node];
        if (is.kind != wanted.kind || is.target != wanted.target)
            return in_quotes(below) + " was replaced";
        if (is.kind == Node::Kind::directory)
            if (auto inside = difference_below(recording, state, node, below)) return inside;
        if (is.kind != Node::Kind::file) continue;
        const auto size = static_cast<uint64_t>(found->second.status.st_size);
        if (const auto how = file_difference(recording, state, node, below, size))
            return in_quotes(below) + *how;
    }
    return std::nullopt;
}

}  // namespace

Node node_for(const std::string& path, const struct stat& status) {
    Node node;
    node.attributes = attributes_at(path, status);
    node.links = status.st_nlink;
    if (S_ISDIR(status.st_mode)) {
        node.kind = Node::Kind::directory;
    } else if (S_ISLNK(status.st_mode)) {
        std::error_code ignored;
        node.kind = Node::Kind::symlink;
        node.target = std::filesystem::read_symlink(path, ignored);
    } else if (!S_ISREG(status.st_mode)) {
        node.kind = Node::Kind::special;
    }
    return node;
}

std::map<Inode, NodeId> read_initial_state(Recording& recording, uint64_t bytes_max) {
    struct stat root = {};
    if (::stat(recording.root.c_str(), &root) != 0)
        throw_system_error("cannot read " + in_quotes(recording.root));
    std::vector<Node>& nodes = recording.nodes;
    nodes.push_back(node_for(recording.root, root));
    std::map<Inode, NodeId> inodes{{inode_of(root), kRoot}};
    std::vector<std::string> paths{"", recording.root};
    uint64_t bytes = 0;
    std::forward_list<Unlocked> listable;  // It is destroyed from the deepest directory up.
    for (NodeId parent = kRoot; parent < nodes.size(); ++parent) {
        if (nodes[parent].kind != Node::Kind::directory) continue;
        listable.emplace_front(paths[parent], S_IRUSR | S_IXUSR);
        for (auto& [name, entry] : real_entries_of(paths[parent])) {
            const auto [known, is_new] =
                inodes.emplace(inode_of(entry.status), static_cast<NodeId>(nodes.size()));
            nodes[parent].entries[name] = known->second;
            if (!is_new) continue;
            if (entry.node.kind == Node::Kind::file)
                entry.node.size = static_cast<uint64_t>(entry.status.st_size);
            const auto allocated = static_cast<uint64_t>(entry.status.st_blocks) * 512;
            bytes += kBytesPerEntry + std::min(entry.node.size, allocated);
            if (bytes > bytes_max)
                throw_error(Errc::invalid_argument,
                            in_quotes(recording.root) + " holds more than " + size_text(bytes_max) +
                                "; test a smaller directory, or raise the limit (--dir-size, "
                                "bytes_max) if that much memory is free");
            nodes.push_back(std::move(entry.node));
            paths.push_back(joined(paths[parent], name));
        }
    }
    recording.initial_nodes = static_cast<NodeId>(nodes.size());
    for (NodeId id = kRoot; id < nodes.size(); ++id) {
        if (nodes[id].kind == Node::Kind::symlink)
            note_if_outward(recording.root, *relative_to(recording.root, paths[id]),
                            nodes[id].target, recording.outward_links);
        if (nodes[id].size == 0) continue;
        recording.store.compare(
            opened(paths[id]).get(), nodes[id].size, {}, {},
            [&](uint64_t number, std::string_view sector) {
                nodes[id].sectors.push_back({number, recording.store.add(sector)});
            });
    }
    return inodes;
}

std::optional<std::string> first_difference(const Recording& recording, const DirectoryState& state,
                                            const std::string& root) {
    return difference_below(recording, state, kRoot, root);
}

}  // namespace cinnabar::crash::directory
