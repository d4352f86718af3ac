// A MANIFEST has blocks of 32 KiB, which hold fragments of version edits. A fragment has a masked
// CRC32C, a 16-bit length, a type and its bytes. An edit is a list of tagged fields, in which the
// number of the first live WAL file comes before the lists of table files.
#include "manifest.hpp"

#include <algorithm>
#include <bit>
#include <cstdlib>
#include <string_view>

#include "base/coding.hpp"
#include "base/crc32c.hpp"
#include "markers.hpp"

namespace cinnabar::rocks {

namespace {

constexpr size_t kBlockBytes = 32 << 10;

struct Fragment {
    enum class Type : uint8_t { whole = 1, first, middle, last };
    static constexpr size_t kHeaderBytes = 7;

    Type type = Type::whole;
    std::string_view bytes;
};

enum class Tag : uint64_t {
    comparator = 1,
    log_number = 2,
    next_file_number = 3,
    previous_log_number = 9,
    min_log_number_to_keep = 10,
    max_column_family = 203,
    database_id = 8193,
};

uint64_t first_live_in_edit(std::string_view edit) {
    for (ByteReader in(edit);;) {
        const Tag tag{in.varint()};
        const uint64_t value = in.varint();
        switch (tag) {
            case Tag::min_log_number_to_keep: return value;
            case Tag::comparator:
            case Tag::database_id: in.bytes(value); break;
            case Tag::log_number:
            case Tag::next_file_number:
            case Tag::previous_log_number:
            case Tag::max_column_family: break;
            default: return 0;
        }
    }
}

// Returns nothing at the end of the block, and at a corrupt fragment.
std::optional<Fragment> take_fragment(std::string_view& block) {
    constexpr uint32_t kMask = 0xA282EAD8;
    ByteReader in(block);
    const uint64_t stored = in.fixed(4);
    const std::string_view checked = in.bytes(1 + in.fixed(2));
    if (!in.is_right()) return {};
    if (std::rotr(~crc32c(~0U, checked.data(), checked.size()), 15) + kMask != stored) return {};
    block = in.rest();
    return Fragment{static_cast<Fragment::Type>(checked.front()), checked.substr(1)};
}

// Other codes would pass for statements about the pool.
[[noreturn]] void throw_unreadable(const Error& error) {
    throw_error(Errc::io, "cannot tell which WAL files were flushed: " + error.message +
                              ". If that file is lost, move it away, and also the pool if it is "
                              "an older copy");
}

uint64_t first_live_in_manifest(const Path& manifest) {
    using Type = Fragment::Type;
    const Result<os::File> file = os::File::open(manifest);
    if (!file && file.error().code == Errc::not_found) return 0;
    if (!file) throw_unreadable(file.error());
    std::string buffer(kBlockBytes, '\0');
    std::optional<std::string> edit;  // It is absent if an earlier fragment was corrupt.
    uint64_t first_live = 0;
    for (uint64_t offset = 0, length = kBlockBytes; length == kBlockBytes; offset += length) {
        const auto count = file->read(offset, std::as_writable_bytes(std::span(buffer)));
        if (!count) throw_unreadable(count.error());
        length = *count;
        std::string_view block(buffer.data(), length);
        while (const auto fragment = take_fragment(block)) {
            if (fragment->type == Type::whole || fragment->type == Type::first) edit.emplace();
            if (!edit) continue;
            *edit += fragment->bytes;
            if (fragment->type == Type::whole || fragment->type == Type::last)
                first_live = std::max(first_live, first_live_in_edit(*edit));
        }
        if (block.size() >= Fragment::kHeaderBytes) edit.reset();
    }
    return first_live;
}

}  // namespace

FlushedWals::FlushedWals(const Path& database) {
    const std::string named = CurrentFile::read(database / "CURRENT").original;
    if (named.starts_with("MANIFEST-")) {
        first_live_ = first_live_in_manifest(database / named.substr(0, named.find('\n')));
        return;
    }
    std::optional<uint64_t> lowest;
    for (const Path& file : std::filesystem::directory_iterator(database))
        if (file.filename().native().starts_with("MANIFEST-") && !file.has_extension())
            lowest = std::min(lowest.value_or(UINT64_MAX), first_live_in_manifest(file));
    first_live_ = lowest.value_or(0);
}

bool FlushedWals::contains(const Path& wal) const {
    const uint64_t number = std::strtoull(wal.filename().c_str(), nullptr, 10);
    return number != 0 && number < first_live_;
}

}  // namespace cinnabar::rocks
