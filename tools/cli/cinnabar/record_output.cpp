#include "record_output.hpp"

#include <utility>

#include "raft_output.hpp"

namespace cinnabar::tool {

void Base64::put(Bytes bytes) {
    constexpr size_t kTextBytesMax = size_t{64} << 10;
    for (const std::byte byte : bytes) {
        group_[group_bytes_++] = std::to_integer<uint8_t>(byte);
        if (group_bytes_ < group_.size()) continue;
        encode_group();
        if (text_.size() < kTextBytesMax) continue;
        tool::put(text_);
        text_.clear();
    }
}

void Base64::finish() {
    if (group_bytes_ != 0) encode_group();
    tool::put(text_);
    text_.clear();
}

void Base64::encode_group() {
    static constexpr char kDigits[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    const uint32_t bits = uint32_t{group_[0]} << 16 | uint32_t{group_[1]} << 8 | group_[2];
    for (size_t k = 0; k < 4; ++k)
        text_ += k <= group_bytes_ ? kDigits[bits >> (18 - 6 * k) & 63] : '=';
    group_ = {};
    group_bytes_ = 0;
}

RecordOutput::RecordOutput(const Log& log, const std::string& stream, Format format)
    : head_(document(log)),
      format_(format),
      describes_raft_(format != Format::length_prefixed && is_raft_stream(log, stream)) {
    head_["stream"] = stream;
}

Result<void> RecordOutput::check_fits(const Record& record) const {
    if (format_ != Format::length_prefixed || record.payload_bytes <= UINT32_MAX) return {};
    const std::string lsn = std::to_string(record.lsn.value);
    return fail({Errc::record_too_large,
                 "the record at LSN " + lsn + " has " + count_text(record.payload_bytes, "byte") +
                     ", but a length prefix holds at most 4 GiB - 1; dump it with --from " + lsn +
                     " --count 1 and without --length-prefixed, or use --json",
                 record.lsn, std::nullopt});
}

Result<void> RecordOutput::put(const Record& record, Reader& rest) {
    if (describes_raft_ && format_ == Format::plain) {
        note_raft_fault(put_raft_lines(record));
        return {};
    }
    put_head(record);
    put_payload(record.payload);
    Result<Bytes> piece = record.payload;
    for (uint64_t done = piece->size(); done < record.payload_bytes && !has_output_failed();
         done += piece->size()) {
        piece = rest.next_piece();
        if (!piece) break;
        put_payload(*piece);
    }
    if (format_ == Format::json) {
        base64_.finish();
        tool::put(piece ? "\"}\n" : "\",\"incomplete\":true}\n");
    }
    if (piece) return {};
    piece.error().message +=
        "; the output has only a part of the record at LSN " + std::to_string(record.lsn.value);
    return fail(std::move(piece.error()));
}

// The first fault is reported at the end of the dump, so only the others are reported here.
void RecordOutput::note_raft_fault(Result<void> described) {
    if (raft_fault_)
        raft_fault_ = std::move(described);
    else if (!described)
        say(text_of(described.error()));
}

void RecordOutput::put_head(const Record& record) {
    if (format_ == Format::length_prefixed) {
        std::array<char, 4> prefix = {};
        for (size_t i = 0; i < prefix.size(); ++i)
            prefix[i] = static_cast<char>(record.payload_bytes >> (8 * i) & 0xFF);
        tool::put({prefix.data(), prefix.size()});
    }
    if (format_ != Format::json) return;
    Json out = head_;
    out["lsn"] = record.lsn.value;
    out["origin_lsn"] = record.origin.value;
    out["durability"] = record.durability == Durability::forced ? "forced" : "lazy";
    out["service"] = record.service.value == 0 ? Json() : Json(record.service.value);
    out["kind"] = record.kind;
    out["previous_lsn"] = record.previous ? Json(record.previous->value) : Json();
    out["known_durable"] = record.known_durable;
    out["payload_bytes"] = record.payload_bytes;
    if (describes_raft_) note_raft_fault(add_raft_items(record, out));
    std::string text = line_of(out);
    text.pop_back();  // The document stays open for the payload.
    tool::put(text + ",\"payload_base64\":\"");
}

void RecordOutput::put_payload(Bytes bytes) {
    if (format_ == Format::json)
        base64_.put(bytes);
    else
        tool::put({reinterpret_cast<const char*>(bytes.data()), bytes.size()});
}

}  // namespace cinnabar::tool
