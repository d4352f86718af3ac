#include "crashkit/trace/boot_id.hpp"

#include <sys/mman.h>
#include <sys/ptrace.h>
#include <unistd.h>

#include <array>
#include <cstring>
#include <string>
#include <string_view>

#include "crashkit/trace/failures.hpp"

namespace cinnabar::crash {

namespace {

constexpr std::string_view kBootIdPath = "/proc/sys/kernel/random/boot_id";
constexpr std::string_view kRandomIdPath = "/proc/sys/kernel/random/uuid";

using PathWords = std::array<uint64_t, (kBootIdPath.size() + 1) / sizeof(uint64_t)>;
static_assert(sizeof(PathWords) == kBootIdPath.size() + 1);

PathWords words_of(std::string_view path) {
    PathWords words = {};
    path.copy(reinterpret_cast<char*>(words.data()), sizeof words - 1);
    return words;
}

// Unlike process_vm_writev, this can change a constant.
void write_path(pid_t thread, uint64_t address, const PathWords& words) {
    for (size_t at = 0; at < words.size(); ++at)
        ::ptrace(PTRACE_POKEDATA, thread, address + at * sizeof(uint64_t), words[at]);
}

os::Descriptor file_with_random_id() {
    std::array<std::byte, 64> id = {};
    const size_t length =
        os::File::open_quietly(std::string(kRandomIdPath)).read(0, id).value_or(0);
    os::Descriptor file(::memfd_create("boot_id", MFD_CLOEXEC));
    if (length == 0 || ::write(file.get(), id.data(), length) < 0)
        throw_system_error("cannot create a boot id");
    return file;
}

}  // namespace

bool opens_boot_id(const FileCall& call) {
    return call.verb == Verb::open && call.path == kBootIdPath;
}

// A process of another user cannot open our descriptors, and gets a new id for each read.
std::function<void()> NewBootId::redirect(const FileCall& call,
                                          std::span<const uint64_t, 6> arguments) {
    const pid_t thread = call.thread;
    const uint64_t address = arguments[call.is("open") ? 0 : 1];
    PathWords path = {};
    if (!read_memory(thread, address, &path, sizeof path) || path != words_of(kBootIdPath))
        return {};
    if (!file_.valid()) file_ = file_with_random_id();
    const auto process = os::status_of(process_path(thread));
    const bool can_open_ours = process && process->st_uid == ::geteuid();
    write_path(thread, address,
               words_of(can_open_ours ? descriptor_path(::getpid(), file_.get()) : kRandomIdPath));
    return [=] { write_path(thread, address, path); };
}

}  // namespace cinnabar::crash
