// File descriptors, and IO at offsets that reports errors with the file's path.
#pragma once

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <memory>
#include <optional>
#include <span>
#include <utility>

#include "os/error.hpp"

namespace cinnabar::os {

class Descriptor {
  public:
    explicit Descriptor(int number) : number_(number) {}
    Descriptor(Descriptor&& other) noexcept : number_(std::exchange(other.number_, -1)) {}
    Descriptor& operator=(Descriptor&& other) noexcept {
        std::swap(number_, other.number_);
        return *this;
    }
    ~Descriptor() {
        if (number_ >= 0) ::close(number_);
    }

    // These set errno if they fail. The result is closed by exec, and is never a standard
    // descriptor: if the program has closed its output, what it prints must not land in the file.
    static Descriptor open(const std::filesystem::path& path, int flags, mode_t mode = 0600);
    static Descriptor open_at(int directory, const char* name, int flags, mode_t mode);
    // Takes the result of another call that makes a descriptor which exec closes.
    static Descriptor adopt(int number);
    Descriptor duplicate() const;

    int get() const { return number_; }
    bool valid() const { return number_ >= 0; }
    // The caller closes it.
    int release() { return std::exchange(number_, -1); }

  private:
    int number_;
};

// These two continue after a signal and after a short transfer. They return the number of bytes, or
// -1 and set errno. A read is short only at the end of the file. A write raises no SIGXFSZ.
ssize_t read_at(int descriptor, uint64_t offset, std::span<std::byte> to);
ssize_t write_at(int descriptor, uint64_t offset, Bytes bytes);
// The same for a caller that has just asked is_allowed_size().
ssize_t write_within_limit(int descriptor, uint64_t offset, Bytes bytes);

class SyncOwner;

// Copies share the descriptor and the owner of its syncs. Any thread may use them.
class File {
  public:
    File() = default;
    // The descriptor stays the caller's. Without `syncs`, one thread at a time syncs the file, and
    // gives it up at the first error.
    File(int descriptor, std::filesystem::path path, std::shared_ptr<SyncOwner> syncs = nullptr)
        : descriptor_(descriptor), path_(std::move(path)), syncs_(std::move(syncs)) {}
    // By default it opens for reading, and does not wait for the writer of a FIFO.
    static Result<File> open(const std::filesystem::path& path, int flags = O_RDONLY | O_NONBLOCK);
    // For a caller that needs no reason: if the file cannot be opened, every read fails.
    static File open_quietly(const std::filesystem::path& path) {
        return open(path).value_or(File());
    }
    // A sparse file in memory, which can be opened again by its path. Returns nothing without
    // /proc, or if the system refuses such a file or its size.
    static std::optional<File> in_memory(uint64_t bytes);

    int descriptor() const { return descriptor_; }
    const std::filesystem::path& path() const { return path_; }
    std::optional<struct stat> status() const;
    uint64_t size() const;  // It is 0 if the status is unknown. A DAX device has a size too.
    // Tells the file from its copies, also from those that overlayfs makes. On most file systems it
    // stays the same after a rename or a reboot. It is 0 if the status is unknown.
    uint64_t identity() const;

    // It also reads a DAX device, which the calls that write refuse.
    // Returns the number of bytes, which is less than asked for only at the end of the file.
    Result<size_t> read(uint64_t offset, std::span<std::byte> to) const;
    template <class T>
    std::optional<T> read_value(uint64_t offset) const {
        T value = {};
        const auto count = read(offset, std::as_writable_bytes(std::span(&value, 1)));
        return count && *count == sizeof value ? std::optional(value) : std::nullopt;
    }

    Result<void> write(uint64_t offset, Bytes bytes) const;
    std::shared_ptr<SyncOwner> syncs() const;
    // These two are those of SyncOwner.
    Result<void> sync() const;
    Result<void> write_through(uint64_t offset, Bytes bytes) const;
    template <class T>
    Result<void> write_durably(uint64_t offset, const T& value) const {
        auto done = write(offset, std::as_bytes(std::span(&value, 1)));
        return done ? sync() : done;
    }
    // Cuts the file, or allocates blocks up to the new size.
    Result<void> resize(uint64_t bytes) const;

  private:
    std::shared_ptr<Descriptor> owned_;
    int descriptor_ = -1;
    std::filesystem::path path_;
    std::shared_ptr<SyncOwner> syncs_;
};

std::optional<struct stat> status_of(const std::filesystem::path& path);
// These give only the device, the inode, the type, the links and the size. Once a process has asked
// for a file's times, the next write changes its inode, which a sync may then have to write.
std::optional<struct stat> status_without_times(const File& file);
std::optional<struct stat> status_without_times(const std::filesystem::path& path);
// It is false if either is unknown.
bool is_same_file(const std::optional<struct stat>& one, const std::optional<struct stat>& other);
// It differs for each start of each machine. It is empty without /proc/sys.
std::string boot_id();
// The kernel refuses a larger file with SIGXFSZ, which ends the process. So callers ask first.
bool is_allowed_size(uint64_t file_bytes);
Result<void> fill_randomly(std::span<std::byte> to);

}  // namespace cinnabar::os
