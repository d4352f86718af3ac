// Writes records to the standard output in pieces, so that their size costs no memory.
#pragma once

#include <array>
#include <string>

#include "cinnabar/log.hpp"
#include "output.hpp"

namespace cinnabar::tool {

// Encodes bytes that arrive in pieces of any length.
class Base64 {
  public:
    void put(Bytes bytes);
    void finish();

  private:
    void encode_group();

    std::array<uint8_t, 3> group_ = {};
    size_t group_bytes_ = 0;
    std::string text_;
};

class RecordOutput {
  public:
    enum class Format { plain, length_prefixed, json };

    RecordOutput(const Log& log, const std::string& stream, Format format);

    // Errors: record_too_large (its length does not fit the prefix).
    Result<void> check_fits(const Record& record) const;

    // Writes the record. `rest` delivers the pieces that its payload lacks. After an error of
    // `rest` the output ends within the record; a JSON document then has "incomplete": true.
    Result<void> put(const Record& record, Reader& rest);

    // A Raft log's records are described item by item, except with a length prefix. They must be
    // whole then.
    bool describes_raft() const { return describes_raft_; }
    // The first record that could not be described to its end. Later ones are still written.
    const Result<void>& raft_fault() const { return raft_fault_; }

  private:
    void note_raft_fault(Result<void> described);
    void put_head(const Record& record);
    void put_payload(Bytes bytes);

    Json head_;  // The keys that all documents share.
    Format format_;
    bool describes_raft_;
    Result<void> raft_fault_;
    Base64 base64_;
};

}  // namespace cinnabar::tool
