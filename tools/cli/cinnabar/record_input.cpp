#include "record_input.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <utility>

namespace cinnabar::tool {

namespace {

constexpr size_t kPrefixBytes = 4;
constexpr size_t kReadBytes = size_t{1} << 18;

}  // namespace

RecordInput::RecordInput(int descriptor, std::string name, Framing framing,
                         uint64_t record_bytes_max)
    : descriptor_(descriptor),
      name_(std::move(name)),
      framing_(framing),
      record_bytes_max_(record_bytes_max),
      buffer_(kReadBytes) {}

RecordInput::RecordInput(RecordInput&& other) noexcept
    : descriptor_(std::exchange(other.descriptor_, -1)),
      name_(std::move(other.name_)),
      framing_(other.framing_),
      record_bytes_max_(other.record_bytes_max_),
      buffer_(std::move(other.buffer_)) {}

RecordInput::~RecordInput() {
    if (descriptor_ > STDERR_FILENO) ::close(descriptor_);
}

Result<RecordInput> RecordInput::open(const std::string& path, Framing framing,
                                      uint64_t record_bytes_max) {
    if (path == "-") return RecordInput(STDIN_FILENO, "standard input", framing, record_bytes_max);
    const std::string name = "'" + path + "'";
    const int descriptor = ::open(path.c_str(), O_RDONLY | O_CLOEXEC);
    if (descriptor < 0) {
        const Errc code = errno == ENOENT || errno == ENOTDIR ? Errc::not_found
                          : errno == EACCES                   ? Errc::permission
                                                              : Errc::io;
        return fail(code, "cannot read " + name + ": " + std::strerror(errno));
    }
    return RecordInput(descriptor, name, framing, record_bytes_max);
}

Result<std::optional<Piece>> RecordInput::next() {
    record_offset_ = offset_;
    ++number_;
    if (held() == 0) {
        auto more = fill();
        if (!more) return fail(std::move(more.error()));
        // An empty input is an empty record, which the log refuses.
        if (!*more && (framing_ != Framing::whole || number_ > 1)) return std::optional<Piece>();
    }
    if (framing_ == Framing::length_prefixed)
        if (auto done = read_prefix(); !done) return fail(std::move(done.error()));
    return next_piece();
}

Result<Piece> RecordInput::next_piece() {
    return framing_ == Framing::length_prefixed ? next_counted() : next_delimited();
}

Result<Piece> RecordInput::next_delimited() {
    for (size_t seen = 0;;) {
        const std::byte* const first = &buffer_[begin_];
        if (framing_ == Framing::lines)
            if (const void* newline = std::memchr(first + seen, '\n', held() - seen))
                return Piece{
                    take(static_cast<size_t>(static_cast<const std::byte*>(newline) - first) + 1)};
        seen = held();
        if (seen > record_bytes_max_) return Piece{take(seen), false};
        auto more = fill();
        if (!more) return fail(std::move(more.error()));
        if (!*more) return Piece{take(seen)};
    }
}

Result<Piece> RecordInput::next_counted() {
    while (held() < bytes_left_ && held() <= record_bytes_max_) {
        auto more = fill();
        if (!more) return fail(std::move(more.error()));
        if (!*more)
            return truncated(std::to_string(offset_ - record_offset_ + bytes_left_) + " bytes");
    }
    const size_t length = std::min<uint64_t>(held(), bytes_left_);
    bytes_left_ -= length;
    return Piece{take(length), bytes_left_ == 0};
}

Result<void> RecordInput::read_prefix() {
    while (held() < kPrefixBytes) {
        auto more = fill();
        if (!more) return fail(std::move(more.error()));
        if (!*more) return truncated("4 length bytes");
    }
    const Bytes prefix = take(kPrefixBytes);
    bytes_left_ = 0;
    for (size_t i = 0; i < kPrefixBytes; ++i)
        bytes_left_ |= std::to_integer<uint64_t>(prefix[i]) << (8 * i);
    if (bytes_left_ <= length_max_) return {};
    return refuse(Errc::record_too_large, "has a length prefix of " + size_text(bytes_left_) +
                                              "; the pool is limited to " + size_text(length_max_));
}

Result<bool> RecordInput::fill() {
    if (has_ended_) return false;  // A terminal would deliver more.
    if (begin_ != 0) {
        std::memmove(buffer_.data(), &buffer_[begin_], held());
        end_ -= begin_;
        begin_ = 0;
    }
    // One byte more than is used stays, so that the address behind the data is one of the buffer.
    if (buffer_.size() - end_ < kReadBytes / 2) buffer_.resize(buffer_.size() * 2);
    for (;;) {
        const ssize_t n = ::read(descriptor_, &buffer_[end_], buffer_.size() - end_ - 1);
        if (n < 0 && errno == EINTR) continue;
        if (n < 0) return fail(Errc::io, "cannot read " + name_ + ": " + std::strerror(errno));
        end_ += static_cast<size_t>(n);
        has_ended_ = n == 0;
        return n > 0;
    }
}

Bytes RecordInput::take(size_t length) {
    const Bytes bytes(&buffer_[begin_], length);
    begin_ += length;
    offset_ += length;
    return bytes;
}

tl::unexpected<Error> RecordInput::truncated(const std::string& whole) const {
    return refuse(Errc::invalid_argument, "is truncated: the input ends after " +
                                              std::to_string(offset_ - record_offset_ + held()) +
                                              " of its " + whole);
}

tl::unexpected<Error> RecordInput::refuse(Errc code, const std::string& what) const {
    return fail(code, "record " + std::to_string(number_) + " of " + name_ + ", starting at byte " +
                          std::to_string(record_offset_) + ", " + what);
}

}  // namespace cinnabar::tool
