#include "crashkit/trace/file_call.hpp"

#include <fcntl.h>
#include <linux/aio_abi.h>
#include <linux/fs.h>
#include <linux/seccomp.h>
#include <seccomp.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <sys/un.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cinttypes>
#include <climits>
#include <cstddef>
#include <cstdio>
#include <cstring>
#include <memory>

#include "crashkit/search/untraced_calls.hpp"
#include "crashkit/trace/failures.hpp"
#include "crashkit/trace/paths.hpp"
#include "os/file.hpp"

namespace cinnabar::crash {

namespace {

// Each letter of `arguments` gives the meaning of one argument:
//   d  the descriptor of the file, or of the directory that `p` is relative to
//   p  the path; P if a link at its end is followed
//   n  flags that can say not to follow that link
//   u  the address of a socket
//   a  s  the directory descriptor and the path of the source
//   i  the descriptor from which data is forwarded
//   o  the offset; O if it is a pointer to the offset
//   l  the length
//   t  a timeout in milliseconds; T if it is a pointer to one
//   f  the flags; F if they are the first field of a structure; w for those of pwritev2
struct Signature {
    const char* function;
    Verb verb;
    std::string_view arguments;
    int number = -1;  // Of a call that is newer than libseccomp. All architectures agree on these.
};

constexpr auto kSignatures = std::to_array<Signature>({
    {"write", Verb::write, "d"},
    {"writev", Verb::write, "d"},
    {"pwrite64", Verb::write, "d..o"},
    {"pwritev", Verb::write, "d..o"},
    {"pwritev2", Verb::write, "d..o.w"},
    {"sendfile", Verb::write, "di"},
    {"copy_file_range", Verb::write, "i.dO"},
    {"splice", Verb::write, "i.dO"},
    {"truncate", Verb::truncate, "Pl"},
    {"ftruncate", Verb::truncate, "dl"},
    {"fallocate", Verb::allocate, "dfol"},
    {"ioctl", Verb::clone, "d"},
    {"mmap", Verb::map, ".l..do"},
    {"fsync", Verb::sync_file, "d"},
    {"fdatasync", Verb::sync_data, "d"},
    {"msync", Verb::sync_mapping, "ol"},
    {"syncfs", Verb::sync_system, "d"},
    {"sync", Verb::sync_all, ""},
    {"open", Verb::open, "Pf"},
    {"openat", Verb::open, "dPf"},
    {"openat2", Verb::open, "dPF"},
    {"creat", Verb::open, "P"},
    {"mkdir", Verb::create, "p"},
    {"mkdirat", Verb::create, "dp"},
    {"mknod", Verb::create, "p"},
    {"mknodat", Verb::create, "dp"},
    {"symlink", Verb::create, ".p"},
    {"symlinkat", Verb::create, ".dp"},
    {"bind", Verb::create, ".u"},
    {"link", Verb::link, "sp"},
    {"linkat", Verb::link, "asdpf"},
    {"rename", Verb::rename, "sp"},
    {"renameat", Verb::rename, "asdp"},
    {"renameat2", Verb::rename, "asdpf"},
    {"unlink", Verb::remove, "p"},
    {"unlinkat", Verb::remove, "dp"},
    {"rmdir", Verb::remove, "p"},
    {"chmod", Verb::attributes, "P"},
    {"fchmod", Verb::attributes, "d"},
    {"fchmodat", Verb::attributes, "dP"},
    {"fchmodat2", Verb::attributes, "dP.n", 452},
    {"chown", Verb::attributes, "P"},
    {"lchown", Verb::attributes, "p"},
    {"fchown", Verb::attributes, "d"},
    {"fchownat", Verb::attributes, "dP..n"},
    {"utime", Verb::attributes, "P"},
    {"utimes", Verb::attributes, "P"},
    {"futimesat", Verb::attributes, "dP"},
    {"utimensat", Verb::attributes, "dP.n"},
    {"setxattr", Verb::attributes, "P"},
    {"lsetxattr", Verb::attributes, "p"},
    {"fsetxattr", Verb::attributes, "d"},
    {"setxattrat", Verb::attributes, "dPn", 463},
    {"removexattr", Verb::attributes, "P"},
    {"lremovexattr", Verb::attributes, "p"},
    {"fremovexattr", Verb::attributes, "d"},
    {"removexattrat", Verb::attributes, "dPn", 466},
    {"io_submit", Verb::submit, "ol"},
    {"io_uring_setup", Verb::set_up_ring, ""},
    {"sendto", Verb::send, "d"},
    {"sendmsg", Verb::send, "d"},
    {"sendmmsg", Verb::send, "d"},
    {"tee", Verb::send, "id"},
    {"vmsplice", Verb::send, "d"},
    {"read", Verb::receive, "d"},
    {"readv", Verb::receive, "d"},
    {"pread64", Verb::receive, "d"},
    {"preadv", Verb::receive, "d"},
    {"preadv2", Verb::receive, "d"},
    {"recvfrom", Verb::receive, "d..f"},
    {"recvmsg", Verb::receive, "d.f"},
    {"recvmmsg", Verb::receive, "d..f"},
    {"shutdown", Verb::shut_down, "df"},
    {"close", Verb::release, "d"},
    {"dup2", Verb::release, ".d"},
    {"dup3", Verb::release, ".d"},
    {"close_range", Verb::release_all, ""},
    {"execve", Verb::release_all, ""},
    {"execveat", Verb::release_all, ""},
    {"exit_group", Verb::exit, ""},
    {"fadvise64", Verb::evict, "dol"},
    {"fstat", Verb::look, "d"},
    {"lseek", Verb::look, "d"},
    {"readlink", Verb::look, "p"},
    {"readlinkat", Verb::look, "dp"},
    {"stat", Verb::look, "P"},
    {"lstat", Verb::look, "p"},
    {"newfstatat", Verb::look, "dP.n"},
    {"statx", Verb::look, "dPn"},
    {"access", Verb::look, "P"},
    {"faccessat", Verb::look, "dP"},
    {"faccessat2", Verb::look, "dP.n"},
    {"getdents64", Verb::look, "d"},
    {"listen", Verb::listen, "d"},
    {"connect", Verb::connect, ".ol"},
    {"accept", Verb::accept, "d"},
    {"accept4", Verb::accept, "d"},
    {"flock", Verb::lock, "d"},
    {"fcntl", Verb::lock, "d"},
    {"semop", Verb::wait, ""},
    {"semtimedop", Verb::wait, ""},
    {"msgrcv", Verb::wait, ""},
    {"mq_timedreceive", Verb::wait, ""},
    {"wait4", Verb::reap, ""},
    {"waitid", Verb::reap, ""},
    {"kill", Verb::signal, "of"},
    {"rt_sigqueueinfo", Verb::signal, "of"},
    {"pidfd_send_signal", Verb::signal, ".f"},
    {"epoll_wait", Verb::sleep, "...t"},
    {"epoll_pwait", Verb::sleep, "...t"},
    {"epoll_pwait2", Verb::sleep, "...T", 441},
    {"rt_sigtimedwait", Verb::sleep, "..T"},
    {"mmap", Verb::share, ""},
    {"shmat", Verb::share, ""},
});
constexpr uint32_t kForeignTag = kSignatures.size();

constexpr uint64_t kNoAppend = 0x20;  // RWF_NOAPPEND, since Linux 6.9
constexpr int kLinksMax = 40;         // as in the kernel

// The call stops if one of the conditions holds, or always if there is none.
std::vector<scmp_arg_cmp> conditions_of(const Signature& call) {
    const auto masked = [](size_t argument, uint64_t mask, uint64_t value) {
        return scmp_arg_cmp{static_cast<unsigned>(argument), SCMP_CMP_MASKED_EQ, mask, value};
    };
    if (constexpr uint64_t kKind = MAP_SHARED | MAP_ANONYMOUS;
        call.function == std::string_view("mmap"))
        return {masked(3, kKind, call.verb == Verb::map ? MAP_SHARED : kKind)};
    if (call.verb == Verb::sync_mapping) return {masked(2, MS_SYNC, MS_SYNC)};
    if (call.verb == Verb::clone)
        return {masked(1, UINT32_MAX, FICLONE), masked(1, UINT32_MAX, FICLONERANGE)};
    if (call.verb == Verb::evict) return {masked(3, UINT32_MAX, POSIX_FADV_DONTNEED)};
    if (call.function == std::string_view("lseek")) return {masked(2, UINT32_MAX, SEEK_END)};
    if (const std::string_view name = call.function; name == "fstat" || name == "pread64")
        return {{5, SCMP_CMP_NE, kUntracedMarker, 0}};
    if (const size_t at = call.arguments.find('T'); at != std::string_view::npos)
        return {{static_cast<unsigned>(at), SCMP_CMP_NE, 0, 0}};
    std::vector<scmp_arg_cmp> choices;
    // A positive int has one of its lower bits, and no sign.
    constexpr uint64_t kSign = uint64_t{1} << 31;
    if (const size_t at = call.arguments.find('t'); at != std::string_view::npos)
        for (uint64_t bit = 1; bit < kSign; bit *= 2)
            choices.push_back(masked(at, kSign | bit, bit));
    if (call.function == std::string_view("fcntl"))
        for (const int command :
             {F_GETLK, F_SETLK, F_SETLKW, F_OFD_GETLK, F_OFD_SETLK, F_OFD_SETLKW})
            choices.push_back(masked(1, UINT32_MAX, static_cast<uint64_t>(command)));
    return choices;
}

// Returns 0 or a negative error number.
int add_rules(scmp_filter_ctx filter, uint32_t tag, Traced traced) {
    const Signature& call = kSignatures[tag];
    const int number =
        call.number >= 0 ? call.number : ::seccomp_syscall_resolve_name(call.function);
    if (number < 0) return 0;  // This architecture does not have it.
    uint32_t action = SCMP_ACT_TRACE(tag);
    if (traced == Traced::recovery) {
        if (call.verb >= Verb::send && call.verb != Verb::connect) return 0;
        if (call.verb >= Verb::sync_file && call.verb <= Verb::sync_all)
            action = SCMP_ACT_ERRNO(0U);
        if (call.verb == Verb::set_up_ring) action = SCMP_ACT_ERRNO(uint32_t{ENOSYS});
    }
    const std::vector<scmp_arg_cmp> conditions = conditions_of(call);
    if (conditions.empty()) return ::seccomp_rule_add_array(filter, action, number, 0, nullptr);
    for (const scmp_arg_cmp& condition : conditions)
        if (const int result = ::seccomp_rule_add_array(filter, action, number, 1, &condition))
            return result;
    return 0;
}

// Reads the arguments of one call from a stopped thread.
class Decoder {
  public:
    Decoder(pid_t thread, const Signature& signature, std::span<const uint64_t, 6> arguments,
            const std::string& watched)
        : signature_(signature), arguments_(arguments), watched_(watched) {
        call_.verb = signature.verb;
        call_.function = signature.function;
        call_.thread = thread;
    }

    std::optional<FileCall> run() {
        call_.length = argument('l').value_or(UINT64_MAX);
        call_.offset = argument('o').value_or(0);
        call_.flags = argument('f').value_or(0);
        if (const auto how = argument('F')) call_.flags = word_at(*how).value_or(0);
        if (call_.function == std::string_view("creat")) call_.flags = O_WRONLY | O_CREAT | O_TRUNC;
        call_.maps_writable = call_.verb == Verb::map && (arguments_[2] & PROT_WRITE) != 0;
        if (const auto input = argument('i'))
            call_.input = os::status_of(descriptor_path(call_.thread, static_cast<int>(*input)));
        bool is_valid = true;
        if (const auto address = argument('u'); address && !is_socket_file(*address))
            call_.verb = Verb::bind;
        else if (call_.verb == Verb::submit)
            is_valid = read_submission();
        else if (call_.verb == Verb::connect)
            is_valid = read_address();
        else if (has_path())
            is_valid = read_paths();
        else if (argument('d'))
            is_valid = read_descriptor();
        if (is_valid) return std::move(call_);
        if ((errno != EPERM && errno != EACCES) || call_.verb >= Verb::send) return std::nullopt;
        call_.verb = Verb::unmodelled;
        call_.function = "a process that is not dumpable";
        return std::move(call_);
    }

  private:
    std::optional<uint64_t> argument(char letter) const {
        const size_t at = signature_.arguments.find(letter);
        return at == std::string_view::npos ? std::nullopt : std::optional(arguments_[at]);
    }

    // Without a path, utimensat changes the file of its descriptor.
    bool has_path() const {
        return argument('p') || argument('u') || argument('P').value_or(0) != 0;
    }

    bool read_memory(uint64_t address, void* to, size_t length) const {
        return crash::read_memory(call_.thread, address, to, length);
    }

    std::optional<uint64_t> word_at(uint64_t address) const {
        uint64_t word = 0;
        return read_memory(address, &word, sizeof word) ? std::optional(word) : std::nullopt;
    }

    // No read crosses a page boundary, because the next page may not be mapped.
    std::optional<std::string> text_at(uint64_t address) const {
        std::array<char, 256> part = {};
        std::string text;
        while (text.size() < PATH_MAX) {
            const size_t length = part.size() - (address + text.size()) % part.size();
            if (!read_memory(address + text.size(), part.data(), length)) return std::nullopt;
            const size_t used = ::strnlen(part.data(), length);
            text.append(part.data(), used);
            if (used < length) break;
        }
        return text;
    }

    bool is_socket_file(uint64_t address) const {
        sockaddr_un socket = {};
        return read_memory(address, &socket, offsetof(sockaddr_un, sun_path) + 1) &&
               socket.sun_family == AF_UNIX && socket.sun_path[0] != '\0';
    }

    bool read_address() {
        sockaddr_storage address = {};
        if (!read_memory(call_.offset, &address, std::min(call_.length, sizeof address)))
            return false;
        call_.address = socket_name(address);
        return true;
    }

    // Resolves the path as the kernel does for that thread. The last component need not exist.
    std::optional<std::string> resolve(char directory, char path, bool follows_last) {
        const auto text = text_at(argument('u') ? *argument('u') + offsetof(sockaddr_un, sun_path)
                                                : argument(path).value_or(0));
        if (!text) return std::nullopt;
        const int at = static_cast<int>(argument(directory).value_or(uint64_t(AT_FDCWD)));
        const std::string process = process_path(call_.thread);
        auto base = text->starts_with('/')
                        ? "/"
                        : link_target(at == AT_FDCWD ? process + "/cwd"
                                                     : descriptor_path(call_.thread, at));
        if (!base) return std::nullopt;
        std::string done = *base == "/" ? "" : *base, rest = *text;
        bool uses_own_link = false;
        for (int links = 0; !rest.empty() && links <= kLinksMax;) {
            const std::string name = rest.substr(0, rest.find('/'));
            rest.erase(0, std::min(rest.size(), rest.find_first_not_of('/', name.size())));
            if (name == "..") done = parent_of(done);
            if (name.empty() || name == "." || name == "..") continue;
            const std::string parent = done;
            done += "/" + name;
            if (done == "/proc/self" || done == "/proc/thread-self") done = process;
            const auto target = follows_last || !rest.empty() ? link_target(done) : std::nullopt;
            if (!target) continue;
            ++links;
            uses_own_link = uses_own_link || relative_to(watched_, parent);
            done = target->starts_with('/') ? "" : parent;
            rest = joined(*target, rest);
        }
        if (uses_own_link && !relative_to(watched_, done) && !done.starts_with("/proc/"))
            call_.escapes_to = done;
        return done;
    }

    bool read_paths() {
        if (argument('s')) {
            const bool follows = call_.verb == Verb::link && (call_.flags & AT_SYMLINK_FOLLOW) != 0;
            const auto source = resolve('a', 's', follows);
            if (!source) return false;
            call_.source = *source;
        }
        const bool opens_no_link =
            call_.verb == Verb::open && ((call_.flags & O_NOFOLLOW) != 0 ||
                                         (call_.flags & (O_CREAT | O_EXCL)) == (O_CREAT | O_EXCL));
        const bool follows = argument('P') && !opens_no_link &&
                             (argument('n').value_or(0) & AT_SYMLINK_NOFOLLOW) == 0;
        const auto path = resolve('d', argument('P') ? 'P' : 'p', follows);
        if (!path) return false;
        call_.path = call_.handle = *path;
        if (struct stat status = {}; ::lstat(path->c_str(), &status) == 0) call_.status = status;
        return true;
    }

    bool read_descriptor() {
        const auto descriptor = static_cast<int>(*argument('d'));
        call_.descriptor = descriptor;
        call_.handle = descriptor_path(call_.thread, descriptor);
        struct stat status = {};
        if (::stat(call_.handle.c_str(), &status) != 0) return false;
        call_.status = status;
        if (!S_ISREG(status.st_mode) && !S_ISDIR(status.st_mode)) return true;
        if (call_.verb >= Verb::send && call_.verb != Verb::look) return true;
        call_.path = link_target(call_.handle).value_or("");
        return (call_.verb != Verb::write && call_.verb != Verb::map) || read_position(descriptor);
    }

    // `offset` is the context. Each control block is decoded like its synchronous counterpart.
    bool read_submission() {
        static constexpr Signature kWrite{"io_submit", Verb::write, "dow"},
            kSync{"io_submit", Verb::sync_file, "d"}, kDataSync{"io_submit", Verb::sync_data, "d"};
        for (uint64_t index = 0; index < call_.length; ++index) {
            iocb block = {};
            const auto address = word_at(arguments_[2] + index * sizeof(uint64_t));
            if (!address || !read_memory(*address, &block, sizeof block)) return index > 0;
            const std::array<uint64_t, 6> arguments{block.aio_fildes,
                                                    static_cast<uint64_t>(block.aio_offset),
                                                    static_cast<uint64_t>(block.aio_rw_flags)};
            const uint16_t code = block.aio_lio_opcode;
            const Signature* signature = code == IOCB_CMD_PWRITE || code == IOCB_CMD_PWRITEV
                                             ? &kWrite
                                         : code == IOCB_CMD_FSYNC  ? &kSync
                                         : code == IOCB_CMD_FDSYNC ? &kDataSync
                                                                   : nullptr;
            auto part = signature == nullptr
                            ? std::nullopt
                            : Decoder(call_.thread, *signature, arguments, watched_).run();
            // The result of the call counts the other control blocks too.
            call_.parts.push_back(std::move(part).value_or(FileCall()));
            call_.parts.back().control_block = *address;
            call_.parts.back().has_eventfd = (block.aio_flags & IOCB_FLAG_RESFD) != 0;
        }
        return true;
    }

    bool read_position(int descriptor) {
        const std::string path =
            process_path(call_.thread) + "/fdinfo/" + std::to_string(descriptor);
        const os::Descriptor file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
        std::array<char, 128> text = {};
        uint64_t position = 0;
        if (!file.valid() || ::read(file.get(), text.data(), text.size() - 1) < 0 ||
            std::sscanf(text.data(), "pos: %" SCNu64 " flags: %" SCNo64, &position, &call_.flags) !=
                2)
            return false;
        if (call_.verb == Verb::map) return true;
        const uint64_t extra = argument('w').value_or(0);
        if ((extra & (RWF_DSYNC | RWF_SYNC)) != 0) call_.flags |= O_DSYNC;
        const uint64_t pointer = argument('O').value_or(0);
        const auto offset = pointer != 0 ? word_at(pointer) : argument('o');
        call_.offset = offset && *offset != UINT64_MAX ? *offset : position;
        // On Linux even pwrite appends to a file that was opened with O_APPEND.
        if ((extra & RWF_APPEND) != 0 ||
            ((call_.flags & O_APPEND) != 0 && (extra & kNoAppend) == 0))
            call_.offset = static_cast<uint64_t>(call_.status->st_size);
        return true;
    }

    const Signature& signature_;
    const std::span<const uint64_t, 6> arguments_;
    const std::string& watched_;
    FileCall call_;
};

}  // namespace

Filter::Filter(Traced traced) {
    const std::unique_ptr<void, void (*)(void*)> filter(::seccomp_init(SCMP_ACT_ALLOW),
                                                        ::seccomp_release);
    if (!filter) throw_error(Errc::io, "the system forbids seccomp filters");
    int result =
        ::seccomp_attr_set(filter.get(), SCMP_FLTATR_ACT_BADARCH, SCMP_ACT_TRACE(kForeignTag));
    for (uint32_t tag = 0; tag < kSignatures.size() && result == 0; ++tag)
        result = add_rules(filter.get(), tag, traced);
    // Only root could read the memory and descriptors of a process that is not dumpable.
    const std::array hides{scmp_arg_cmp{0, SCMP_CMP_MASKED_EQ, UINT32_MAX, PR_SET_DUMPABLE},
                           scmp_arg_cmp{1, SCMP_CMP_MASKED_EQ, UINT32_MAX, 0}};
    if (result == 0)
        result = ::seccomp_rule_add_array(filter.get(), SCMP_ACT_ERRNO(0U), SCMP_SYS(prctl),
                                          hides.size(), hides.data());
    const os::Descriptor file(::memfd_create("cinnabar-filter", MFD_CLOEXEC));
    if (result == 0) result = ::seccomp_export_bpf(filter.get(), file.get());
    if (result != 0)
        throw_error(Errc::io,
                    std::string("cannot compile a seccomp filter: ") + std::strerror(-result));
    program_.resize(BPF_MAXINSNS);
    const ssize_t bytes =
        ::pread(file.get(), program_.data(), program_.size() * sizeof(sock_filter), 0);
    if (bytes <= 0) throw_system_error("cannot compile a seccomp filter");
    program_.resize(static_cast<size_t>(bytes) / sizeof(sock_filter));
}

int Filter::install() const {
    const sock_fprog program{static_cast<uint16_t>(program_.size()),
                             const_cast<sock_filter*>(program_.data())};
    if (::prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0) return errno;
    return ::prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program) == 0 ? 0 : errno;
}

std::optional<FileCall> decode(pid_t thread, uint32_t tag, std::span<const uint64_t, 6> arguments,
                               const std::string& watched) {
    static constexpr Signature kForeign{"a program of another architecture", Verb::unmodelled, ""};
    return Decoder(thread, tag < kForeignTag ? kSignatures[tag] : kForeign, arguments, watched)
        .run();
}

}  // namespace cinnabar::crash
