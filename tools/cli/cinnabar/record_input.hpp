// Cuts a file or a pipe into records: lines, each with its newline (the last one may lack it),
// byte strings behind their length as 32 bits, little-endian, or the whole input as one record.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <vector>

#include "cinnabar/result.hpp"
#include "cinnabar/types.hpp"

namespace cinnabar::tool {

enum class Framing { lines, length_prefixed, whole };

// A record, or a part of one. The last piece of a record may be empty.
struct Piece {
    Bytes bytes;
    bool is_last = true;
};

class RecordInput {
  public:
    // `path` "-" is the standard input. A record of up to `record_bytes_max` is one piece.
    // Errors: not_found, permission, io.
    static Result<RecordInput> open(const std::string& path, Framing framing,
                                    uint64_t record_bytes_max);
    RecordInput(RecordInput&& other) noexcept;
    RecordInput& operator=(RecordInput&&) = delete;
    ~RecordInput();

    // Refuses a longer length prefix before any of its record is read.
    void limit_length(uint64_t bytes) { length_max_ = bytes; }

    // The first piece of the next record, valid until the next call; nothing at the end. As soon as
    // a record is whole it is given, so that a pipe is served record by record.
    // Errors: record_too_large, invalid_argument (the end within a record), io.
    Result<std::optional<Piece>> next();
    // The piece after one that was not the last. Errors: as next().
    Result<Piece> next_piece();

    // Where the record given last begins in the input, and its number from 1 on.
    uint64_t record_offset_bytes() const { return record_offset_; }
    uint64_t record_number() const { return number_; }
    // Where the record behind it begins.
    uint64_t next_offset_bytes() const { return offset_; }
    const std::string& name() const { return name_; }

  private:
    RecordInput(int descriptor, std::string name, Framing framing, uint64_t record_bytes_max);
    Result<Piece> next_delimited();
    Result<Piece> next_counted();
    Result<void> read_prefix();
    Result<bool> fill();  // false: the end
    Bytes take(size_t length);
    tl::unexpected<Error> truncated(const std::string& whole) const;
    tl::unexpected<Error> refuse(Errc code, const std::string& what) const;
    size_t held() const { return end_ - begin_; }

    int descriptor_;
    std::string name_;
    Framing framing_;
    uint64_t record_bytes_max_;
    std::vector<std::byte> buffer_;
    size_t begin_ = 0, end_ = 0;  // of what was read and not yet given
    uint64_t offset_ = 0;         // of begin_ in the input
    uint64_t record_offset_ = 0;
    uint64_t number_ = 0;
    uint64_t bytes_left_ = 0;  // of a length-prefixed record
    uint64_t length_max_ = UINT64_MAX;
    bool has_ended_ = false;
};

}  // namespace cinnabar::tool
