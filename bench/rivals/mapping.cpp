// A file of an engine, mapped or open.
#include "rivals/mapping.hpp"

#include <fcntl.h>
#include <libpmem.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <vector>

#include "force/dax_device.hpp"
#include "os/mapping.hpp"

namespace cinnabar::bench {

FileGuard::~FileGuard() {
    if (!path_.empty() && !is_dax_device(path_)) ::unlink(path_.c_str());
}

std::string errno_text(const std::string& what) {
    return what + ": " + std::strerror(errno);
}

Result<void> Mapping::create(const std::string& path, uint64_t bytes) {
    if (is_dax_device(path)) {
        offset_ = floor_offset_on_device(bytes);
        return open(path).map([&] { prefault(data(), bytes); });
    }
    int is_pmem = 0;
    size_t mapped = 0;
    void* at = pmem_map_file(path.c_str(), bytes, PMEM_FILE_CREATE | PMEM_FILE_EXCL, 0600, &mapped,
                             &is_pmem);
    if (at == nullptr) return fail(os::code_of(errno), path + ": " + pmem_errormsg());
    data_ = static_cast<std::byte*>(at);
    size_ = mapped;
    is_pmem_ = is_pmem != 0;
    prefault(data_, size_);
    return {};
}

Result<void> Mapping::open(const std::string& path) {
    int is_pmem = 0;
    size_t mapped = 0;
    void* at = pmem_map_file(path.c_str(), 0, 0, 0, &mapped, &is_pmem);
    if (at == nullptr) return fail(os::code_of(errno), path + ": " + pmem_errormsg());
    data_ = static_cast<std::byte*>(at);
    size_ = mapped;
    is_pmem_ = is_pmem != 0;
    return {};
}

void Mapping::unmap() {
    if (data_ != nullptr) pmem_unmap(data_, size_);
    data_ = nullptr;
    size_ = 0;
}

bool is_pmem_file(const std::string& path) {
    Mapping mapping;
    return mapping.open(path) && mapping.is_pmem();
}

void prefault(void* begin, uint64_t bytes) {
    os::prefault(static_cast<std::byte*>(begin), bytes);
}

Result<int> create_written_file(const std::string& path, uint64_t bytes, int flags) {
    const auto file = os::File::open(path, O_RDWR | O_CREAT | O_EXCL);
    if (!file) return fail(file.error());
    // The kernel sizes a page-cache folio by the write that creates it, and later accounts and
    // walks the whole folio for each small write. Writing single pages keeps the folios small.
    const std::vector<std::byte> zeros(static_cast<size_t>(::sysconf(_SC_PAGESIZE)));
    Result<void> done;
    for (uint64_t at = 0; done && at < bytes; at += zeros.size())
        done = file->write(at, Bytes(zeros).first(std::min(zeros.size(), bytes - at)));
    if (done) done = file->sync();
    if (!done) {
        ::unlink(path.c_str());
        return fail(done.error());
    }
    os::Descriptor reopened = os::Descriptor::open(path, O_RDWR | flags);
    if (!reopened.valid()) return os::failed_to("open", path);
    return reopened.release();
}

}  // namespace cinnabar::bench
