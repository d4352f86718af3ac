// Keeps the replies for a slow caller in a temporary file, so that they take no memory. The file
// has no name, and exists only while it holds a reply.
//
// Any thread may call any method. The mutex is not held during IO.
#pragma once

#include <atomic>
#include <list>
#include <memory>
#include <mutex>
#include <optional>
#include <string>

#include "cinnabar/result.hpp"
#include "os/file.hpp"

namespace cinnabar::ipc {

class ReplySpill {
  public:
    struct Reply {
        uint64_t id = 0;
        uint64_t request_bytes = 0;
        std::optional<std::string> tag = {};
    };

    bool empty() const { return count_ == 0; }
    // Returns false if no temporary folder takes the data.
    bool try_add(Reply reply, std::string_view data);
    // Removes the oldest reply, and returns it with its data. Errors of the data: io, no_memory.
    std::optional<std::pair<Reply, Result<std::string>>> take();
    void clear();

  private:
    struct TemporaryFile {
        os::Descriptor descriptor;
        uint64_t end = 0;
    };
    struct Entry {
        Reply reply;
        std::shared_ptr<TemporaryFile> file;
        uint64_t offset = 0, bytes = 0;
    };

    static Result<std::string> read(const Entry& entry);

    std::mutex mutex_;
    std::weak_ptr<TemporaryFile> file_;
    std::list<Entry> entries_;
    std::atomic<size_t> count_ = 0;
};

}  // namespace cinnabar::ipc
