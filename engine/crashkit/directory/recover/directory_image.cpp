#include "crashkit/directory/recover/directory_image.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <filesystem>
#include <iterator>
#include <utility>

#include "crashkit/directory/model/similar_names.hpp"
#include "crashkit/directory/record/links.hpp"
#include "crashkit/trace/failures.hpp"
#include "crashkit/trace/file_call.hpp"
#include "crashkit/trace/paths.hpp"
#include "os/file.hpp"

namespace cinnabar::crash::directory {

namespace {

constexpr uint64_t kSparedBytes = uint64_t{256} << 10;  // A smaller file is written anew.
constexpr uint64_t kComparedBytes = uint64_t{1} << 20;
constexpr size_t kWriteBytes = size_t{1} << 20;

void check_written(bool succeeded, const std::string& path) {
    if (!succeeded) throw_system_error(in_quotes(path) + " cannot be written");
}

// Joins adjacent sectors into one write, and writes nothing beyond the size.
class SectorWriter {
  public:
    SectorWriter(int file, uint64_t size, const std::string& path)
        : file_(file), size_(size), path_(path) {}

    void add(uint64_t offset, std::string_view bytes) {
        if (offset != offset_ + bytes_.size() || bytes_.size() >= kWriteBytes) flush();
        if (bytes_.empty()) offset_ = offset;
        bytes_ += bytes.substr(0, size_ - offset);
    }

    void flush() {
        for (std::string_view rest = bytes_; !rest.empty();) {
            const ssize_t part =
                ::pwrite(file_, rest.data(), rest.size(), static_cast<off_t>(offset_));
            check_written(part > 0, path_);
            rest.remove_prefix(static_cast<size_t>(part));
            offset_ += static_cast<uint64_t>(part);
        }
        bytes_.clear();
    }

  private:
    const int file_;
    const uint64_t size_;
    const std::string& path_;
    uint64_t offset_ = 0;
    std::string bytes_;
};

std::vector<SectorRange> merged(std::vector<SectorRange> ranges) {
    std::ranges::sort(ranges, {}, &SectorRange::first);
    std::vector<SectorRange> joint;
    for (const SectorRange& range : ranges) {
        if (!joint.empty() && range.first <= joint.back().end)
            joint.back().end = std::max(joint.back().end, range.end);
        else
            joint.push_back(range);
    }
    return joint;
}

void remove_entries(const std::string& directory) {
    ::chmod(directory.c_str(), S_IRWXU);
    std::error_code ignored;
    std::vector<std::string> entries;
    for (const auto& entry : std::filesystem::directory_iterator(directory, ignored))
        entries.push_back(entry.path());
    for (const std::string& entry : entries) remove_tree(entry);
}

}  // namespace

void remove_tree(const std::string& path) {
    if (::unlink(path.c_str()) == 0 || errno == ENOENT) return;
    if (errno == EISDIR) {
        remove_entries(path);
        if (::rmdir(path.c_str()) == 0) return;
    }
    throw_system_error(in_quotes(path) + " cannot be removed");
}

void ImageChanges::note(const std::string& root, const FileCall& call) {
    const auto remember = [&](const std::string& path) {
        if (const auto inside = relative_to(root, path))
            patterns.insert(std::to_string(static_cast<int>(call.verb)) +
                            SimilarNames().pattern_of_path(*inside));
    };
    const auto mark = [&](uint64_t offset, uint64_t length) {
        if (!call.is_on_regular_file()) return;
        ranges.push_back({inode_of(*call.status), offset, length});
        remember(call.path);
    };
    const auto spoil = [&](const std::string& path) {
        if (const auto inside = relative_to(root, path)) paths.insert(*inside);
        remember(path);
    };
    switch (call.verb) {
        case Verb::unmodelled: return spoil(root);
        case Verb::write:
        case Verb::clone: return mark(call.offset, call.length);
        case Verb::allocate: return mark(call.offset, UINT64_MAX);
        case Verb::truncate: return mark(call.length, UINT64_MAX);
        case Verb::map:  // A mapping can be moved and extended without a traced call.
            if ((call.flags & O_ACCMODE) == O_RDWR) mark(0, UINT64_MAX);
            return;
        case Verb::open:
            if ((call.flags & O_TRUNC) != 0) mark(0, UINT64_MAX);
            if (!call.status && (call.flags & O_CREAT) != 0) spoil(call.path);
            return;
        case Verb::create:
            if (!call.status) spoil(call.path);
            return;
        // An update of the content restores the attributes too.
        case Verb::attributes: return call.is_on_regular_file() ? mark(0, 1) : spoil(call.path);
        case Verb::link:
        case Verb::rename: spoil(call.source); [[fallthrough]];
        case Verb::remove:
            if (call.status || call.verb != Verb::remove) spoil(call.path);
            return;
        default: return;
    }
}

DirectoryImage::DirectoryImage(const Recording& recording, std::string root, std::string spare)
    : recording_(recording), root_(std::move(root)), spare_(std::move(spare)), state_(recording) {}

std::string DirectoryImage::path_of(NodeId node, const Copy& copy) const {
    return copy.paths.empty() ? joined(spare_, std::to_string(node))
                              : joined(root_, *copy.paths.begin());
}

NodeId DirectoryImage::node_at(const std::string& path) const {
    if (path.empty()) return kRoot;
    const auto parent = placed_.find(parent_of(path));
    return parent == placed_.end() ? 0 : state_.node_at({parent->second, last_name_of(path)});
}

void DirectoryImage::install(DirectoryState state) {
    // A parent sorts before its children. So no path is erased through a link that a recovery has
    // put in the place of a directory.
    std::set<std::string> missing;
    for (const std::string& path : std::exchange(spoiled_, {})) {
        const auto parent = placed_.find(parent_of(path));
        if (!path.empty() && (parent == placed_.end() ||
                              recording_.nodes[parent->second].kind != Node::Kind::directory))
            continue;
        erase(path, false);
        missing.insert(path);
    }
    std::vector<std::pair<Name, NodeId>> changed;
    std::ranges::set_symmetric_difference(state_.names(), state.names(),
                                          std::back_inserter(changed));
    for (const auto& [name, node] : changed) {
        const auto parent = copies_.find(name.first);
        if (parent == copies_.end()) continue;
        const std::string path = joined(*parent->second.paths.begin(), name.second);
        erase(path, true);
        missing.insert(path);
    }
    for (const DirectoryState* one : {&state_, &state}) {
        for (const auto& [node, file] : one->files()) outdated_.insert(node);
        for (const auto& [node, call] : one->last_namings()) outdated_.insert(node);
    }
    const size_t applied = state_.attribute_changes(), wanted = state.attribute_changes();
    for (size_t at = std::min(applied, wanted); at < std::max(applied, wanted); ++at)
        outdated_.insert(recording_.attribute_changes[at].node);
    state_ = std::move(state);
    for (const std::string& path : missing)
        if (const NodeId node = node_at(path); node != 0 && !placed_.contains(path))
            create(path, node);
    for (const NodeId node : std::exchange(outdated_, {})) update(node);
    // A directory may lock its owner out, so the deepest comes first.
    while (!unsettled_.empty()) {
        const std::string path = unsettled_.extract(std::prev(unsettled_.end())).value();
        if (const auto placed = placed_.find(path); placed != placed_.end())
            set_attributes(joined(root_, path), state_.attributes_of(placed->second), refused_);
    }
}

void DirectoryImage::unlock_above(const std::string& path) {
    if (path.empty() || unsettled_.contains(parent_of(path))) return;
    unlock_above(parent_of(path));
    unsettled_.insert(parent_of(path));
    ::chmod(joined(root_, parent_of(path)).c_str(), S_IRWXU);
}

void DirectoryImage::erase(const std::string& path, bool is_intact) {
    unlock_above(path);
    const auto forget = [&](std::map<std::string, NodeId>::iterator at) {
        const auto& [below, node] = *at;
        Copy& copy = copies_.at(node);
        copy.paths.erase(below);
        if (copy.paths.empty()) {
            const bool is_spared =
                is_intact && !spare_.empty() && copy.content &&
                copy.content->size >= kSparedBytes &&
                std::rename(joined(root_, below).c_str(), path_of(node, copy).c_str()) == 0;
            if (!is_spared) {
                if (const auto known = inodes_.find(copy.inode);
                    known != inodes_.end() && known->second == node)
                    inodes_.erase(known);
                copies_.erase(node);
            }
        }
        return placed_.erase(at);
    };
    if (const auto at = placed_.find(path); at != placed_.end()) forget(at);
    const std::string prefix = path.empty() ? "" : path + "/";
    for (auto at = placed_.lower_bound(prefix);
         at != placed_.end() && at->first.starts_with(prefix);)
        at = forget(at);
    for (auto at = unsettled_.lower_bound(prefix);
         at != unsettled_.end() && at->starts_with(prefix);)
        at = unsettled_.erase(at);
    unsettled_.erase(path);
    // The root may be a mount point, or the working directory of a process.
    std::error_code ignored;
    if (path.empty() &&
        std::filesystem::is_directory(std::filesystem::symlink_status(root_, ignored)))
        return remove_entries(root_);
    remove_tree(joined(root_, path));
}

void DirectoryImage::create(const std::string& path, NodeId node) {
    const Node& facts = recording_.nodes[node];
    const std::string real = joined(root_, path);
    unlock_above(path);
    outdated_.insert(node);
    if (const auto known = copies_.find(node);
        known != copies_.end() && facts.kind != Node::Kind::directory) {
        if (!known->second.paths.empty()) unlock_above(*known->second.paths.begin());
        const std::string from = path_of(node, known->second);
        check_written(known->second.paths.empty() ? std::rename(from.c_str(), real.c_str()) == 0
                                                  : ::link(from.c_str(), real.c_str()) == 0,
                      real);
    } else if (facts.kind == Node::Kind::file) {
        create_file(real, node);
    } else if (facts.kind == Node::Kind::special) {
        if (::mknod(real.c_str(), facts.attributes.mode, facts.attributes.device) != 0) {
            refused_.insert("special files");
            return;
        }
    } else if (facts.kind == Node::Kind::symlink) {
        // A link into the tested directory leads into its copy.
        const auto absolute = absolute_target(recording_.root, path, facts.target);
        const auto inside = relative_to(recording_.root, absolute.value_or(""));
        const bool is_kept =
            !absolute || root_ == recording_.root || (!inside && facts.target.starts_with('/'));
        const std::string target = is_kept  ? facts.target
                                   : inside ? joined(root_, *inside)
                                            : *absolute;
        check_written(::symlink(target.c_str(), real.c_str()) == 0, real);
    } else {
        check_written(::mkdir(real.c_str(), S_IRWXU) == 0 || (path.empty() && errno == EEXIST),
                      real);
    }
    placed_[path] = node;
    copies_[node].paths.insert(path);
    if (facts.kind != Node::Kind::directory) return;
    for (const auto& [name, child] : state_.entries_of(node)) create(joined(path, name), child);
}

void DirectoryImage::create_file(const std::string& path, NodeId node) {
    const os::Descriptor file(::open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
    struct stat status = {};
    check_written(file.valid() && ::fstat(file.get(), &status) == 0, path);
    copies_[node] = {{}, inode_of(status), std::make_shared<FileState>(), {SectorRange()}};
    inodes_[inode_of(status)] = node;
}

void DirectoryImage::mark_differences(NodeId node, Copy& copy, const FileState& wanted) const {
    const FileState& before = *copy.content;
    const auto by_both = [](const Sector& sector) {
        return std::pair(sector.number, sector.content);
    };
    Sectors differing;
    std::ranges::set_symmetric_difference(before.written, wanted.written,
                                          std::back_inserter(differing), {}, by_both, by_both);
    for (const Sector& sector : differing) copy.stale.push_back({sector.number, sector.number + 1});
    if (before.kept != wanted.kept && !recording_.nodes[node].sectors.empty())
        copy.stale.push_back(
            {std::min(before.kept, wanted.kept), std::max(before.kept, wanted.kept)});
    if (before.size < wanted.size) copy.stale.push_back(recording_.store.range_of(before.size, 1));
}

void DirectoryImage::update(NodeId node) {
    const auto known = copies_.find(node);
    if (known == copies_.end() || known->second.paths.empty()) return;
    Copy& copy = known->second;
    const std::string& below = *copy.paths.begin();
    if (recording_.nodes[node].kind == Node::Kind::directory)
        return unlock_above(joined(below, "."));
    if (copy.content) {
        const auto wanted = state_.file(node);
        if (wanted != copy.content) mark_differences(node, copy, *wanted);
        if (!copy.stale.empty() || wanted->size != copy.content->size) {
            unlock_above(below);
            update_content(node, copy, *wanted);
            copy.attributes = {};
        }
        copy.content = wanted;
    }
    Attributes wanted = state_.attributes_of(node);
    if (wanted == copy.attributes) return;
    unlock_above(below);
    set_attributes(path_of(node, copy), wanted, refused_);
    copy.attributes = std::move(wanted);
}

void DirectoryImage::update_content(NodeId node, Copy& copy, const FileState& wanted) {
    const SectorStore& store = recording_.store;
    const std::string path = path_of(node, copy);
    const Unlocked writable(path, S_IRUSR | S_IWUSR);
    const os::Descriptor file(::open(path.c_str(), O_RDWR | O_NOFOLLOW | O_CLOEXEC));
    check_written(file.valid() && ::ftruncate(file.get(), static_cast<off_t>(wanted.size)) == 0,
                  path);
    SectorWriter writer(file.get(), wanted.size, path);
    for (const SectorRange& range : merged(std::exchange(copy.stale, {}))) {
        const Sectors sectors = state_.sectors_of(node, range);
        store.compare(
            file.get(), wanted.size, range, sectors, [&](uint64_t number, std::string_view) {
                writer.add(number * store.sector_bytes(), store[content_in(sectors, number)]);
            });
    }
    writer.flush();
}

void DirectoryImage::invalidate(const ImageChanges& changes) {
    spoiled_.insert(changes.paths.begin(), changes.paths.end());
    for (const auto& [inode, offset, length] : changes.ranges) {
        const auto known = inodes_.find(inode);
        if (known == inodes_.end()) continue;
        // This change hides any other of the same file from has_unexplained_change().
        Copy& copy = copies_.at(known->second);
        copy.stale.push_back(copy.content->size <= kComparedBytes
                                 ? SectorRange()
                                 : recording_.store.range_of(offset, length));
        outdated_.insert(known->second);
    }
}

bool DirectoryImage::is_spoiled(std::string path) const {
    while (!path.empty() && !spoiled_.contains(path)) path = parent_of(path);
    return spoiled_.contains(path);
}

// Everything has the modification time of the recording, so a change gives it another.
bool DirectoryImage::differs(const std::string& path, NodeId node) const {
    const std::string real = joined(root_, path);
    struct stat status = {};
    if (::lstat(real.c_str(), &status) != 0) return errno != EACCES;
    const Copy& copy = copies_.at(node);
    const Node::Kind kind = recording_.nodes[node].kind;
    if (copy.content && inode_of(status) != copy.inode) return true;
    if (kind != Node::Kind::directory)
        return kind != Node::Kind::special && copy.stale.empty() &&
               (modification_time(status) != copy.attributes.modified ||
                (copy.content && static_cast<uint64_t>(status.st_size) != copy.content->size));
    if (!S_ISDIR(status.st_mode)) return true;
    if (modification_time(status) == state_.attributes_of(node).modified) return false;
    std::error_code ignored;
    for (const auto& entry : std::filesystem::directory_iterator(real, ignored))
        if (const std::string below = joined(path, entry.path().filename());
            !placed_.contains(below) && !spoiled_.contains(below))
            return true;
    return false;
}

bool DirectoryImage::has_unexplained_change() const {
    return std::ranges::any_of(placed_, [this](const auto& one) {
        return differs(one.first, one.second) && !is_spoiled(one.first);
    });
}

}  // namespace cinnabar::crash::directory
