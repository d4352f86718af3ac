// libpmemlog.so.1 on cinnabar: the functions of libpmemlog.h, which set errno. README.md beside
// this says what differs.
#include <fcntl.h>
#include <pthread.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

#include <cstdio>
#include <mutex>
#include <system_error>
#include <utility>

#include "c/arguments.hpp"
#include "c/handles.hpp"
#include "os/file.hpp"
#include "pmemlog/byte_log.hpp"
#include "pmemlog/old_pool.hpp"
#include "pmemlog/prepared_file.hpp"

namespace cinnabar::pmemlog {

using namespace c;

namespace {

constexpr size_t kPoolBytesMin = 2 << 20, kPageBytes = 4096;

struct OpenLog final : Object {
    static constexpr Kind kKind{"pool"};
    explicit OpenLog(ByteLog opened) : log(std::move(opened)) {}
    ByteLog log;
    std::recursive_mutex mutex;
    uint32_t walks = 0;  // of the thread that has the lock
};

// The error number of the system call that failed, which says more than an error code, or 0.
thread_local int exact_errno = 0;

int errno_of(int32_t code) {
    if (exact_errno != 0) return std::exchange(exact_errno, 0);
    switch (code) {
        case CNB_E_NOT_FOUND: return ENOENT;
        case CNB_E_ALREADY_EXISTS: return EEXIST;
        case CNB_E_PERMISSION: return EACCES;
        case CNB_E_FULL:
        case CNB_E_DISK_FULL: return ENOSPC;
        case CNB_E_LOCKED: return EWOULDBLOCK;
        case CNB_E_NO_MEMORY: return ENOMEM;
        case CNB_E_NO_RESOURCE: return EMFILE;
        case CNB_E_BUSY: return EDEADLK;
        case CNB_E_CLOSED:
        case CNB_E_FORKED: return EBADF;
        case CNB_E_IO:
        case CNB_E_FAILED: return EIO;
        default: return EINVAL;
    }
}

// What the body returns, 0, or -1.
template <class Body>
int with_errno(const Body& body) {
    int cancels = 0;
    ::pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &cancels);
    const int32_t result = guarded(body);
    ::pthread_setcancelstate(cancels, nullptr);
    if (result < 0) errno = errno_of(result);
    return result < 0 ? -1 : result;
}

template <class Body>
int with_pool(void* handle, const Body& body) {
    return with_errno([&] {
        const Pin<OpenLog> pool(handle);
        std::lock_guard lock(pool->mutex);
        body(*pool);
    });
}

ByteLog& to_change(OpenLog& pool) {
    if (pool.walks > 0) refuse(CNB_E_BUSY, "a log cannot be modified during pmemlog_walk");
    return pool.log;
}

[[noreturn]] void refuse_with(int number, const std::string& doing) {
    exact_errno = number;
    refuse(CNB_E_IO, "cannot " + doing + ": " + std::generic_category().message(number));
}

// A file, opened as libpmemlog opens it, so that a failure leaves the same errno.
class ExistingFile {
  public:
    explicit ExistingFile(const std::string& path)
        : file_(os::Descriptor::open(path, O_RDWR | O_NONBLOCK)) {
        if (!file_.valid()) {
            const int number = errno == EISDIR ? EINVAL : errno;
            refuse_with(number, "open '" + path + "'");
        }
    }
    ExistingFile(const ExistingFile&) = delete;
    ExistingFile& operator=(const ExistingFile&) = delete;
    ~ExistingFile() {
        ::flock(get(), LOCK_UN);  // A child that was forked meanwhile would keep the lock.
    }

    int get() const { return file_.get(); }

  private:
    const os::Descriptor file_;
};

Result<ByteLog> open_or_advise(const char* path, bool read_only) {
    const ExistingFile accessible(given(path, "path"));
    auto log = ByteLog::open(given(path, "path"), read_only);
    if (!log && OldPool::open(path))
        refuse(CNB_E_NOT_A_POOL, "'" + std::string(path) +
                                     "' was created by the original libpmemlog: convert it with "
                                     "'cinnabar import-pmemlog'");
    return log;
}

uint64_t capacity_of(size_t size) {
    if (size < kPoolBytesMin) refuse_argument("poolsize", "is less than 2 MiB");
    return size / kPageBytes * kPageBytes - kHeadBytes;
}

// The lock makes one of several creators win, as it does in libpmemlog.
void format_prepared(const std::string& path) {
    const ExistingFile file(path);
    if (::flock(file.get(), LOCK_EX | LOCK_NB) != 0)
        refuse(CNB_E_LOCKED, "'" + path + "' is open elsewhere");
    struct stat status = {};
    ::fstat(file.get(), &status);
    const uint64_t capacity = capacity_of(static_cast<size_t>(status.st_size));
    must(check_prepared(file.get(), path));
    must(ByteLog::create(std::filesystem::canonical(path),
                         {.capacity = capacity, .prepared_file = file.get()}));
}

void create_new(const std::filesystem::path& path, size_t size, mode_t mode) {
    const std::string doing = "create '" + path.string() + "'";
    if (::access(path.c_str(), F_OK) == 0) refuse_with(EEXIST, doing);
    if (errno != ENOENT) refuse_with(errno, doing);
    const uint64_t capacity = capacity_of(size);
    const std::filesystem::path folder = path.has_parent_path() ? path.parent_path() : ".";
    if (::eaccess(folder.c_str(), W_OK | X_OK) != 0) refuse_with(errno, doing);
    must(ByteLog::create(path, {.capacity = capacity, .mode = mode}));
}

void walk(const ByteLog& log, size_t chunk_bytes, const std::function<bool(Bytes)>& process) {
    if (chunk_bytes == 0) return void(process(must(log.content())));
    std::vector<std::byte> chunk;
    bool goes_on = true;
    must(log.read([&](Bytes piece) {
        while (goes_on && !piece.empty()) {
            const Bytes taken = piece.first(std::min(piece.size(), chunk_bytes - chunk.size()));
            chunk.insert(chunk.end(), taken.begin(), taken.end());
            piece = piece.subspan(taken.size());
            if (chunk.size() == chunk_bytes) goes_on = process(chunk), chunk.clear();
        }
        return goes_on;
    }));
    if (!chunk.empty()) process(chunk);
}

int no_control() {
    return with_errno(
        [] { refuse_argument("name", "is not a control that this library supports"); });
}

}  // namespace

extern "C" {

void* pmemlog_open(const char* path) {
    void* pool = nullptr;
    with_errno([&] { make_handle<OpenLog>(pool, nullptr, must(open_or_advise(path, false))); });
    return pool;
}

void* pmemlog_create(const char* path, size_t poolsize, mode_t mode) {
    const int result = with_errno([&] {
        given(path, "path");
        poolsize == 0 ? format_prepared(path) : create_new(path, poolsize, mode);
    });
    if (result != 0) return nullptr;
    // A creator that has lost the race holds the lock for a moment, to see that it has.
    constexpr int kAttempts = 500;
    for (int attempt = 1;; ++attempt) {
        void* const pool = pmemlog_open(path);
        if (pool != nullptr || errno != EAGAIN || attempt == kAttempts) return pool;
        ::usleep(2000);
    }
}

int pmemlog_check(const char* path) {
    return with_errno([&] {
        auto log = open_or_advise(path, true);
        if (!log && (log.error().code == Errc::corrupt || log.error().code == Errc::gap)) return 0;
        return must(std::move(log)), 1;
    });
}

void pmemlog_close(void* pool) {
    with_errno([&] { close_handle(pool); });
}

size_t pmemlog_nbyte(void* pool) {
    size_t bytes = SIZE_MAX;
    with_pool(pool, [&](OpenLog& open) { bytes = open.log.capacity(); });
    return bytes;
}

long long pmemlog_tell(void* pool) {
    long long bytes = -1;
    with_pool(pool, [&](OpenLog& open) { bytes = static_cast<long long>(open.log.size()); });
    return bytes;
}

int pmemlog_append(void* pool, const void* buf, size_t count) {
    return with_pool(pool, [&](OpenLog& open) {
        const Bytes piece = bytes_of(buf, count);
        must(to_change(open).append({&piece, 1}));
    });
}

int pmemlog_appendv(void* pool, const iovec* iov, int iovcnt) {
    return with_pool(pool, [&](OpenLog& open) {
        std::vector<Bytes> pieces;
        for (const iovec& one : list_of(iov, static_cast<size_t>(iovcnt), "iov"))
            pieces.push_back(bytes_of(one.iov_base, one.iov_len));
        must(to_change(open).append(pieces));
    });
}

void pmemlog_rewind(void* pool) {
    with_pool(pool, [](OpenLog& open) { must(to_change(open).rewind()); });
}

void pmemlog_walk(void* pool, size_t chunksize,
                  int (*process_chunk)(const void* buf, size_t len, void* arg), void* arg) {
    with_pool(pool, [&](OpenLog& open) {
        given(process_chunk, "process_chunk");
        const InCallback inside(InCallback::a_call);
        ++open.walks;
        with_errno([&] {
            walk(open.log, chunksize, [&](Bytes chunk) {
                return process_chunk(chunk.empty() ? static_cast<const void*>("") : chunk.data(),
                                     chunk.size(), arg) != 0;
            });
        });
        --open.walks;
    });
}

const char* pmemlog_errormsg(void) {
    return cnb_error_message();
}

const char* pmemlog_check_version(unsigned major, unsigned minor) {
    return major == 1 && minor <= 1 ? nullptr : "this libpmemlog has version 1.1";
}

void pmemlog_set_funcs(void* (*)(size_t), void (*)(void*), void* (*)(void*, size_t),
                       char* (*)(const char*)) {}

// Hints are taken, and change nothing. What would, as copy_on_write, is refused.
int pmemlog_ctl_set(void*, const char* name, void*) {
    for (const char* hint : {"prefault.", "sds.", "fallocate."})
        if (name != nullptr && std::string_view(name).starts_with(hint)) return 0;
    return no_control();
}
int pmemlog_ctl_get(void*, const char*, void*) {
    return no_control();
}
int pmemlog_ctl_exec(void*, const char*, void*) {
    return no_control();
}

}  // extern "C"

}  // namespace cinnabar::pmemlog
