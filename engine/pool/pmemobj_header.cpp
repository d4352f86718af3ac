#include "pool/pmemobj_header.hpp"

#include <fcntl.h>
#include <sys/random.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <cstdint>

#include "pool/system.hpp"

namespace cinnabar::pool {

namespace {

constexpr off_t kPoolSetIdOffset = 24;
constexpr off_t kOpenFlagOffset = 4040;

template <class Field>
Result<void> write_header_field(int file, off_t offset, const Field& value,
                                const std::string& name) {
    if (::pwrite(file, &value, sizeof value, offset) != sizeof value || ::fdatasync(file) != 0)
        return fail(system_error(errno, "write the header of " + name));
    return {};
}

}  // namespace

bool was_left_open(const std::filesystem::path& path) {
    std::error_code ignored;
    if (!std::filesystem::is_regular_file(path, ignored)) return false;
    const Descriptor file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
    uint8_t flag = 0;
    return ::pread(file.get(), &flag, sizeof flag, kOpenFlagOffset) == sizeof flag && flag != 0;
}

// The shutdown state has a checksum of its own. libpmemobj starts anew when that does not verify.
Result<void> clear_open_flag(int file, const std::string& name) {
    return write_header_field(file, kOpenFlagOffset, uint8_t{0}, name);
}

// The header's checksum is in another sector, so a crash could come between two writes. It is a
// Fletcher sum of 32-bit words, which stays the same if three adjacent words change by d, -2d and
// d.
Result<void> change_pmemobj_id(int file, const std::string& name) {
    std::array<uint32_t, 3> words = {};
    uint32_t change = 0;
    if (::pread(file, words.data(), sizeof words, kPoolSetIdOffset) != sizeof words ||
        ::getrandom(&change, sizeof change, 0) != sizeof change)
        return fail(system_error(errno, "give a new id to " + name));
    change |= 1U;
    words[0] += change;
    words[1] -= 2 * change;
    words[2] += change;
    return write_header_field(file, kPoolSetIdOffset, words, name);
}

}  // namespace cinnabar::pool
