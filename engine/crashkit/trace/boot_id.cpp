#include "crashkit/trace/boot_id.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <array>
#include <cstdlib>
#include <memory>
#include <string_view>

#include "crashkit/trace/failures.hpp"
#include "crashkit/trace/injection.hpp"

namespace cinnabar::crash {

namespace {

constexpr std::string_view kBootIdPath = "/proc/sys/kernel/random/boot_id";
constexpr const char* kRandomIdPath = "/proc/sys/kernel/random/uuid";

std::string random_id() {
    std::array<char, 64> id = {};
    const auto length =
        os::File::open_quietly(kRandomIdPath).read(0, std::as_writable_bytes(std::span(id)));
    if (length.value_or(0) == 0) throw_system_error("cannot create a boot id");
    return {id.data(), *length};
}

// A process of any user must be able to open it, so TMPDIR may not do. Returns its path, or an
// empty string.
std::string temporary_file_with(const std::string& id) {
    for (std::string path : {"/dev/shm", "/tmp"}) {
        path += "/cinnabar-boot-id.XXXXXX";
        const os::Descriptor file(::mkostemp(path.data(), O_CLOEXEC));
        if (!file.valid()) continue;
        if (::write(file.get(), id.data(), id.size()) == std::ssize(id) &&
            ::fchmod(file.get(), 0444) == 0)
            return path;
        ::unlink(path.c_str());
    }
    return "";
}

}  // namespace

bool opens_boot_id(const FileCall& call) {
    return call.verb == Verb::open && call.path == kBootIdPath;
}

std::function<void()> NewBootId::redirect(const FileCall& call) {
    if (id_.empty()) id_ = random_id();
    const std::string file = temporary_file_with(id_);
    const std::string path = file.empty() ? kRandomIdPath : file;
    const auto restore = replace_argument(call.thread, call.is("open") ? 0 : 1,
                                          std::as_bytes(std::span(path.c_str(), path.size() + 1)));
    // The file also goes if the thread is killed, and its call never returns.
    const std::shared_ptr<void> remover(nullptr, [file](void*) { ::unlink(file.c_str()); });
    watched_[call.thread] = {};
    return [restore, remover] { restore(); };
}

void NewBootId::before_call(pid_t thread, uint64_t number, std::span<const uint64_t, 6> arguments) {
    const auto found = watched_.find(thread);
    if (found == watched_.end()) return;
    const bool is_fstat =
        number == SYS_fstat || (number == SYS_newfstatat && (arguments[3] & AT_EMPTY_PATH) != 0);
    if (is_fstat && found->second.descriptor == static_cast<int>(arguments[0]))
        found->second.status_address = arguments[number == SYS_fstat ? 1 : 2];
    else
        watched_.erase(found);
}

void NewBootId::after_call(pid_t thread, std::optional<int64_t> result) {
    const auto found = watched_.find(thread);
    if (found == watched_.end()) return;
    Watched& watched = found->second;
    if (!watched.descriptor && result >= 0) return void(watched.descriptor = result);
    if (const auto real = os::status_of(std::string(kBootIdPath)); real && result == 0)
        write_memory(thread, watched.status_address, std::as_bytes(std::span(&*real, 1)));
    watched_.erase(found);
}

}  // namespace cinnabar::crash
