#include "pmemlog/prepared_file.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <fstream>
#include <map>
#include <system_error>

#include "os/reload.hpp"
#include "os/sync_owner.hpp"

namespace cinnabar::pmemlog {

namespace {

constexpr off_t kBlockBytes = 4096;
using Block = std::array<char, kBlockBytes>;

// A file without its blocks of zeros.
struct SparseImage {
    std::map<off_t, Block> blocks;
    off_t bytes = 0;

    const Block& at(off_t offset) const {
        static constexpr Block kZeros = {};
        const auto found = blocks.find(offset);
        return found == blocks.end() ? kZeros : found->second;
    }
};

// The functions below return 0 or an error number.

int load_image(const std::filesystem::path& path, SparseImage& image) {
    std::ifstream file(path, std::ios::binary);
    for (Block block; file.read(block.data(), kBlockBytes); image.bytes += kBlockBytes)
        if (block != Block{}) image.blocks[image.bytes] = block;
    return file.eof() ? 0 : EIO;
}

// Leaves the size as it was if there is too little space.
int resize_to(int file, off_t bytes) {
    struct stat before = {};
    if (::fstat(file, &before) != 0) return errno;
    const int number = ::posix_fallocate(file, 0, bytes);
    const bool is_cut = ::ftruncate(file, number == 0 ? bytes : before.st_size) == 0;
    return number != 0 || is_cut ? number : errno;
}

int write_block(int file, off_t offset, const Block& wanted) {
    Block present;
    if (::pread(file, present.data(), kBlockBytes, offset) == kBlockBytes && present == wanted)
        return 0;
    const ssize_t written = ::pwrite(file, wanted.data(), kBlockBytes, offset);
    if (written < 0) return errno;
    return written == kBlockBytes ? 0 : ENOSPC;
}

int store_image(int file, const SparseImage& image) {
    if (const int number = resize_to(file, image.bytes)) return number;
    for (off_t offset = kBlockBytes; offset < image.bytes; offset += kBlockBytes)
        if (const int number = write_block(file, offset, image.at(offset))) return number;
    if (os::sync_with_metadata(file) != 0) return errno;
    if (const int number = write_block(file, 0, image.at(0))) return number;
    if (os::sync_with_metadata(file) == 0) return 0;
    const int number = errno;
    write_block(file, 0, Block{});  // The file can then be formatted again.
    return number;
}

}  // namespace

// A file with other content may be in use, so it is left alone.
Result<void> check_prepared(int file, const std::filesystem::path& path) {
    Block head = {};
    if (::pread(file, head.data(), kBlockBytes, 0) < 0 || head == Block{}) {
        if (auto done = os::reload_from_device({file, path}); !done) return done;
        if (::pread(file, head.data(), kBlockBytes, 0) < 0) return os::failed_to("read", path);
    }
    if (head != Block{}) return fail(Errc::already_exists, "the file does not begin with zeros");
    return {};
}

Result<void> move_pool_into(int file, const std::filesystem::path& path,
                            const std::filesystem::path& made) {
    SparseImage image;
    int number = load_image(made, image);
    ::unlink(made.c_str());  // Its space may be needed now.
    if (number == 0) number = store_image(file, image);
    if (number == 0) return {};
    return fail(
        number == ENOSPC || number == EDQUOT ? Errc::disk_full : Errc::io,
        "cannot format '" + path.string() + "': " + std::generic_category().message(number));
}

}  // namespace cinnabar::pmemlog
