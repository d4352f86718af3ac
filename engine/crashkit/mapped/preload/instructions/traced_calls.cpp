// The functions of the C library that the instruction tracer has to know of: those that change a
// guarded mapping or its file, load code, or tell libpmem how to persist.
#include <sys/mman.h>
#include <sys/random.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <unistd.h>

#include <cstdarg>
#include <cstdio>
#include <cstring>

#include "crashkit/mapped/preload/instructions/fault_signal.hpp"
#include "crashkit/mapped/preload/instructions/instruction_tracer.hpp"
#include "crashkit/mapped/preload/instructions/next_function.hpp"
#include "format/layout.hpp"
#include "os/system_call.hpp"

namespace {

using cinnabar::crash::preload::AddressRange;
using cinnabar::crash::preload::InstructionTracer;
using cinnabar::os::direct_system_call;
using cinnabar::os::SystemCallArguments;

bool is_guarded(void* at, size_t length) {
    const InstructionTracer* tracer = InstructionTracer::for_workload();
    return tracer != nullptr && tracer->guards(AddressRange::of(at, length));
}

auto changing_mappings(void* at, size_t length, const auto& change) {
    if (!is_guarded(at, length)) return change();
    decltype(change()) result = {};
    InstructionTracer::for_workload()->change_mappings(AddressRange::of(at, length),
                                                       [&] { result = change(); });
    return result;
}

auto unmapping(void* at, size_t length, const auto& change) {
    const auto result = changing_mappings(at, length, change);
    if (InstructionTracer* tracer = InstructionTracer::for_workload()) tracer->after_unmapping();
    return result;
}

// The kernel would fail with EFAULT. So it fills a buffer, aligned for O_DIRECT, whose bytes are
// then stored like any others.
ssize_t read_through_buffer(std::span<const iovec> parts, const auto& read) {
    constexpr size_t kAlignment = cinnabar::format::kPageBytes;
    size_t length = 0;
    for (const iovec& part : parts) length += part.iov_len;
    std::vector<char> buffer(length + kAlignment);
    char* from =
        &buffer[kAlignment - 1 - (reinterpret_cast<uintptr_t>(buffer.data()) - 1) % kAlignment];
    const ssize_t result = read(iovec{from, length});
    size_t left = result < 0 ? 0 : static_cast<size_t>(result);
    for (const iovec& part : parts) {
        const size_t count = std::min(left, part.iov_len);
        std::copy_n(from, count, static_cast<char*>(part.iov_base));
        from += count;
        left -= count;
    }
    return result;
}

ssize_t reading(void* to, size_t length, const auto& read) {
    if (!is_guarded(to, length)) return read(to);
    const iovec whole{to, length};
    return read_through_buffer({&whole, 1}, [&](iovec buffer) { return read(buffer.iov_base); });
}

ssize_t reading_parts(const iovec* first, int count, const auto& read) {
    const std::span parts(first, static_cast<size_t>(std::max(count, 0)));
    if (std::ranges::none_of(parts,
                             [](iovec part) { return is_guarded(part.iov_base, part.iov_len); }))
        return read(first, count);
    return read_through_buffer(parts, [&](iovec buffer) { return read(&buffer, 1); });
}

size_t reading_items(void* to, size_t size, size_t count, FILE* stream, const auto read) {
    const ssize_t bytes = reading(to, size * count, [&](void* buffer) {
        return static_cast<ssize_t>(read(buffer, 1, size * count, stream));
    });
    return size == 0 ? 0 : static_cast<size_t>(bytes) / size;
}

ssize_t note_write(const char* function, int file, ssize_t result) {
    InstructionTracer* tracer = InstructionTracer::for_workload();
    if (tracer != nullptr && result > 0) tracer->after_write(file, function);
    return result;
}

void* map_directly(void* at, size_t length, int prot, int flags, int file, off_t offset) noexcept {
    return reinterpret_cast<void*>(direct_system_call(
        SYS_mmap,
        {reinterpret_cast<long>(at), static_cast<long>(length), prot, flags, file, offset}));
}

// An allocator that has its own mmap, such as tcmalloc, makes these calls for the whole program.
long traced_system_call(long number, SystemCallArguments arguments) {
    void* const at = reinterpret_cast<void*>(arguments[0]);
    const auto length = static_cast<size_t>(arguments[1]);
    const auto call = [&] { return direct_system_call(number, arguments); };
    uint64_t mask = 0;
    switch (number) {
        case SYS_mmap:
            return reinterpret_cast<long>(cinnabar::crash::Foreign::map_with(
                map_directly, at, length, static_cast<int>(arguments[2]),
                static_cast<int>(arguments[3]), static_cast<int>(arguments[4]), arguments[5]));
        case SYS_munmap: return unmapping(at, length, call);
        case SYS_mremap:
            return unmapping(at, std::max(length, static_cast<size_t>(arguments[2])), call);
        case SYS_mprotect: return changing_mappings(at, length, call);
        case SYS_rt_sigprocmask:
            // Abseil tests whether an address is readable with an operation that is invalid.
            if (const auto how = static_cast<int>(arguments[0]);
                (how != SIG_BLOCK && how != SIG_SETMASK) || arguments[1] == 0)
                return call();
            mask = cinnabar::crash::preload::kernel_mask_without_faults(
                *reinterpret_cast<const uint64_t*>(arguments[1]));
            arguments[1] = reinterpret_cast<long>(&mask);
            return call();
        default: return call();
    }
}

// The functions of a shared libpmem are replaced instead, and only for the tested file.
bool is_asked_by_static_libpmem(std::string_view name, const void* caller) {
    Dl_info object = {};
    return name == "PMEM_IS_PMEM_FORCE" && ::dladdr(caller, &object) != 0 &&
           std::strstr(object.dli_fname, "libpmem.so") == nullptr &&
           InstructionTracer::follows(cinnabar::crash::Rules::current);
}

}  // namespace

#pragma GCC visibility push(default)
extern "C" {

// Each library calls this hook of the profiler before its constructors. Replacing dlopen instead
// would change the directories that it searches, which depend on its caller.
// NOLINTNEXTLINE(bugprone-reserved-identifier,readability-identifier-naming)
void __gmon_start__() {
    if (InstructionTracer* tracer = InstructionTracer::for_workload()) tracer->after_load();
}

int munmap(void* addr, size_t len) noexcept {
    const auto next = NEXT_FUNCTION(munmap);
    return unmapping(addr, len, [&] { return next(addr, len); });
}

int mprotect(void* addr, size_t len, int prot) noexcept {
    const auto next = NEXT_FUNCTION(mprotect);
    const int result = changing_mappings(addr, len, [&] { return next(addr, len, prot); });
    InstructionTracer* tracer = InstructionTracer::for_workload();
    if (tracer != nullptr && result == 0 && (prot & PROT_EXEC) != 0)
        tracer->after_making_executable(AddressRange::of(addr, len));
    return result;
}

void* mremap(void* addr, size_t old_len, size_t new_len, int flags, ...) noexcept {
    va_list list;
    va_start(list, flags);
    void* const to = (flags & MREMAP_FIXED) != 0 ? va_arg(list, void*) : nullptr;
    va_end(list);
    const auto next = NEXT_FUNCTION(mremap);
    return unmapping(addr, std::max(old_len, new_len),
                     [&] { return next(addr, old_len, new_len, flags, to); });
}

// Some advice needs a writable mapping.
int madvise(void* addr, size_t len, int advice) noexcept {
    const auto next = NEXT_FUNCTION(madvise);
    if (advice != MADV_POPULATE_WRITE && advice != MADV_REMOVE) return next(addr, len, advice);
    return changing_mappings(addr, len, [&] { return next(addr, len, advice); });
}

ssize_t read(int fd, void* buf, size_t nbytes) {
    return reading(buf, nbytes, [&](void* to) { return NEXT_FUNCTION(read)(fd, to, nbytes); });
}

ssize_t pread(int fd, void* buf, size_t nbytes, off_t offset) {
    return reading(buf, nbytes,
                   [&](void* to) { return NEXT_FUNCTION(pread)(fd, to, nbytes, offset); });
}

ssize_t pread64(int fd, void* buf, size_t nbytes, off64_t offset) {
    return reading(buf, nbytes,
                   [&](void* to) { return NEXT_FUNCTION(pread64)(fd, to, nbytes, offset); });
}

ssize_t readv(int fd, const struct iovec* iovec, int count) {
    return reading_parts(iovec, count,
                         [&](auto* to, int parts) { return NEXT_FUNCTION(readv)(fd, to, parts); });
}

ssize_t preadv(int fd, const struct iovec* iovec, int count, off_t offset) {
    return reading_parts(iovec, count, [&](auto* to, int parts) {
        return NEXT_FUNCTION(preadv)(fd, to, parts, offset);
    });
}

ssize_t preadv64(int fd, const struct iovec* iovec, int count, off64_t offset) {
    return preadv(fd, iovec, count, offset);
}

ssize_t recv(int fd, void* buf, size_t n, int flags) {
    return reading(buf, n, [&](void* to) { return NEXT_FUNCTION(recv)(fd, to, n, flags); });
}

ssize_t recvfrom(int fd, void* buf, size_t n, int flags, sockaddr* addr, socklen_t* addr_len) {
    return reading(buf, n, [&](void* to) {
        return NEXT_FUNCTION(recvfrom)(fd, to, n, flags, addr, addr_len);
    });
}

ssize_t recvmsg(int fd, struct msghdr* message, int flags) {
    const auto receive = [&](const iovec* to, int parts) {
        iovec* const own = std::exchange(message->msg_iov, const_cast<iovec*>(to));
        const size_t count = std::exchange(message->msg_iovlen, static_cast<size_t>(parts));
        const ssize_t result = NEXT_FUNCTION(recvmsg)(fd, message, flags);
        message->msg_iov = own;
        message->msg_iovlen = count;
        return result;
    };
    return reading_parts(message->msg_iov, static_cast<int>(message->msg_iovlen), receive);
}

ssize_t getrandom(void* buffer, size_t length, unsigned flags) {
    return reading(buffer, length,
                   [&](void* to) { return NEXT_FUNCTION(getrandom)(to, length, flags); });
}

size_t fread(void* ptr, size_t size, size_t n, FILE* stream) {
    return reading_items(ptr, size, n, stream, NEXT_FUNCTION(fread));
}

size_t fread_unlocked(void* ptr, size_t size, size_t n, FILE* stream) {
    return reading_items(ptr, size, n, stream, NEXT_FUNCTION(fread_unlocked));
}

ssize_t write(int fd, const void* buf, size_t n) {
    return note_write(__func__, fd, NEXT_FUNCTION(write)(fd, buf, n));
}

ssize_t pwrite(int fd, const void* buf, size_t n, off_t offset) {
    return note_write(__func__, fd, NEXT_FUNCTION(pwrite)(fd, buf, n, offset));
}

ssize_t pwrite64(int fd, const void* buf, size_t n, off64_t offset) {
    return note_write("pwrite", fd, NEXT_FUNCTION(pwrite64)(fd, buf, n, offset));
}

// NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name)
long syscall(long number, ...) noexcept {
    SystemCallArguments arguments = {};
    va_list list;
    va_start(list, number);
    for (long& argument : arguments) argument = va_arg(list, long);
    va_end(list);
    return traced_system_call(number, arguments);
}

// A libpmem that is linked statically then flushes by instructions, and does not call msync. The
// variable is not set, since other libraries would obey it for all of their files.
char* secure_getenv(const char* name) noexcept {
    static std::array<char, 2> yes = {'1', '\0'};
    char* const value = NEXT_FUNCTION(secure_getenv)(name);
    if (value != nullptr || !is_asked_by_static_libpmem(name, __builtin_return_address(0)))
        return value;
    return yes.data();
}

}  // extern "C"
#pragma GCC visibility pop
