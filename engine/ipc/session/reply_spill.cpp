#include "ipc/session/reply_spill.hpp"

#include <cstdlib>
#include <utility>

#include "base/refused_resource.hpp"

namespace cinnabar::ipc {

namespace {

// /tmp comes last, because it is often in memory.
os::Descriptor open_temporary_file() {
    const char* const chosen = ::secure_getenv("TMPDIR");
    for (const char* const folder : {chosen, "/var/tmp", "/tmp"}) {
        if (folder == nullptr) continue;
        os::Descriptor file = os::Descriptor::open(folder, O_TMPFILE | O_RDWR | O_EXCL);
        if (file.valid()) return file;
    }
    return os::Descriptor(-1);
}

}  // namespace

bool ReplySpill::try_add(Reply reply, std::string_view data) {
    std::unique_lock lock(mutex_);
    std::shared_ptr<TemporaryFile> file = file_.lock();
    if (!file) file_ = file = std::make_shared<TemporaryFile>(TemporaryFile{open_temporary_file()});
    const uint64_t offset = std::exchange(file->end, file->end + data.size());
    lock.unlock();
    if (os::write_at(file->descriptor.get(), offset, std::as_bytes(std::span(data))) !=
        static_cast<ssize_t>(data.size()))
        return false;
    lock.lock();
    entries_.push_back({std::move(reply), std::move(file), offset, data.size()});
    count_ = entries_.size();
    return true;
}

std::optional<std::pair<ReplySpill::Reply, Result<std::string>>> ReplySpill::take() {
    std::unique_lock lock(mutex_);
    if (entries_.empty()) return {};
    Entry oldest = std::move(entries_.front());
    entries_.pop_front();
    count_ = entries_.size();
    lock.unlock();
    Result<std::string> data = read(oldest);
    return std::pair(std::move(oldest.reply), std::move(data));
}

void ReplySpill::clear() {
    const std::lock_guard lock(mutex_);
    entries_.clear();
    count_ = 0;
}

Result<std::string> ReplySpill::read(const Entry& entry) {
    constexpr const char* kWhat = "read a reply back from its temporary file";
    return catch_refusal(kWhat, [&]() -> Result<std::string> {
        std::string data(entry.bytes, '\0');
        const ssize_t count = os::read_at(entry.file->descriptor.get(), entry.offset,
                                          std::as_writable_bytes(std::span(data)));
        if (count == static_cast<ssize_t>(data.size())) return data;
        return fail(os::system_error(count < 0 ? errno : EIO, kWhat));
    });
}

}  // namespace cinnabar::ipc
