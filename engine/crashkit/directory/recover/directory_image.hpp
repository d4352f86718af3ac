// A real directory that is changed from one crash state to the next. It observes the recovery that
// runs in it, so the next state costs only what differs and what that recovery has changed.
//
// Its functions throw Error.
#pragma once

#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "crashkit/directory/model/directory_state.hpp"
#include "crashkit/directory/record/snapshot.hpp"
#include "crashkit/trace/file_call.hpp"

namespace cinnabar::crash::directory {

// Removes a file or a tree, even a read-only one, and follows no link.
void remove_tree(const std::string& path);

// What a recovery may have changed in an image.
struct ImageChanges {
    struct Range {
        Inode inode = {};
        uint64_t offset = 0;
        uint64_t length = 0;
    };

    // The recovery is about to make this call, or has made this write.
    void note(const std::string& root, const FileCall& call);

    std::vector<Range> ranges;
    std::set<std::string> paths;     // below the root, whose names or attributes have changed
    std::set<std::string> patterns;  // of all calls on the image
};

class DirectoryImage {
  public:
    // `root` is absolute and has no links. Whatever is in it is replaced. If `spare` is not empty,
    // it is an empty directory on the same file system, which holds large files while they have no
    // name. The recording outlives the image, and the files remain after it.
    DirectoryImage(const Recording& recording, std::string root, std::string spare = "");

    const std::string& root() const { return root_; }
    void install(DirectoryState state);
    void invalidate(const ImageChanges& changes);
    // Whether a name or a file differs in a way that invalidate() was not told of.
    bool has_unexplained_change() const;
    // The next state gets new files, so descriptors and mappings of the old ones do not reach it.
    void invalidate_all() { spoiled_.insert(""); }
    // The kinds of attributes that the system did not let it set.
    const std::set<std::string>& refused() const { return refused_; }

  private:
    struct Copy {
        std::set<std::string> paths;  // It is in `spare` if there is none.
        Inode inode = {};
        std::shared_ptr<const FileState> content;
        std::vector<SectorRange> stale;
        Attributes attributes = {};
    };

    std::string path_of(NodeId node, const Copy& copy) const;
    NodeId node_at(const std::string& path) const;
    bool is_spoiled(std::string path) const;
    bool differs(const std::string& path, NodeId node) const;
    void unlock_above(const std::string& path);
    void erase(const std::string& path, bool is_intact);
    void create(const std::string& path, NodeId node);
    void create_file(const std::string& path, NodeId node);
    void update(NodeId node);
    void update_content(NodeId node, Copy& copy, const FileState& wanted);
    void mark_differences(NodeId node, Copy& copy, const FileState& wanted) const;

    const Recording& recording_;
    const std::string root_;
    const std::string spare_;
    DirectoryState state_;
    std::map<std::string, NodeId> placed_;  // by path below the root
    std::map<NodeId, Copy> copies_;
    std::map<Inode, NodeId> inodes_;
    std::set<std::string> spoiled_{""};  // A recovery has changed these names.
    std::set<NodeId> outdated_;          // These files may need an update.
    std::set<std::string> unsettled_;    // These directories need their attributes again.
    std::set<std::string> refused_;
};

}  // namespace cinnabar::crash::directory
