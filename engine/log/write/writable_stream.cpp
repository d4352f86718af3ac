// The parts of writing that are the same on every medium: checks of requests, and their errors.
#include "log/write/writable_stream.hpp"

#include "log/read/reader_core.hpp"
#include "log/write/stream_writer.hpp"

namespace cinnabar::log {

namespace {

// A copy may be all that is left of a record that the truncation is to keep.
Result<void> check_no_older_copy(const std::shared_ptr<ReadableStream>& stream, uint64_t from,
                                 Lsn last_kept) {
    ReaderCore reader(stream, from, Frontier::durable);
    for (;;) {
        const auto copy = reader.next_copy();
        if (!copy) return fail(copy.error());
        if (!*copy) return {};
        if ((*copy)->origin > last_kept) continue;
        return fail({Errc::invalid_argument,
                     "stream '" + stream->name() + "' cannot be truncated after LSN " +
                         std::to_string(last_kept.value) + ": the earlier record " +
                         std::to_string((*copy)->origin.value) + " was relocated to LSN " +
                         std::to_string((*copy)->lsn.value) + ", and would be lost",
                     (*copy)->lsn, std::nullopt});
    }
}

}  // namespace

Result<void> truncate_after(const std::shared_ptr<ReadableStream>& stream, Lsn lsn) {
    WritableStream* const writer = stream->writer();
    if (writer == nullptr) return stream->refuse_writing();
    if (auto ok = writer->check_truncation(); !ok) return ok;
    const uint64_t end = stream->appended();
    if (lsn.value >= end && lsn.value != 0) return writer->force(lsn);  // This is never_appended.
    if (end == 0) return {};
    if (const uint64_t mark = stream->low_water(); lsn.value + 1 < mark)
        return fail({Errc::below_low_water,
                     "stream '" + stream->name() + "' cannot be truncated after LSN " +
                         std::to_string(lsn.value) + ", because the records below LSN " +
                         std::to_string(mark) + " were released; LSN " + std::to_string(mark - 1) +
                         " discards all others",
                     lsn, std::nullopt});
    if (auto forced = writer->force(Lsn{end - 1}); !forced) return forced;
    const auto first = ReaderCore(stream, end, Frontier::durable).first_record_from(lsn.value + 1);
    if (!first) return fail(first.error());
    if (!*first) return {};
    if (auto ok = check_no_older_copy(stream, **first, lsn); !ok) return ok;
    auto done = writer->discard_from(**first);
    if (done) stream->copies().forget_from(**first);
    return done;
}

Error too_large(uint64_t record_bytes) {
    return {Errc::record_too_large,
            "a record of " + std::to_string(record_bytes) + " bytes; the limit is " +
                std::to_string(kLargeRecordBytesMax) + ": split it",
            std::nullopt, std::nullopt};
}

Result<void> check_record_size(uint64_t size) {
    if (size == 0)
        return fail(Errc::invalid_argument, "an empty record: a record holds 1 byte or more");
    return size <= kLargeRecordBytesMax ? Result<void>() : fail(too_large(size));
}

Result<void> check_batch(const Batch& batch) {
    const size_t count = batch.records.size(), lsns = batch.lsns.size(),
                 labels = batch.options.labels.size();
    const auto refuse = [&](const std::string& what) {
        return fail(Errc::invalid_argument, "the batch has " + std::to_string(count) +
                                                " records and " + what +
                                                ": pass one for each record, or none");
    };
    if (count == 0)
        return fail(Errc::invalid_argument, "an empty batch: a batch holds 1 record or more");
    if (lsns != 0 && lsns != count) return refuse("room for " + std::to_string(lsns) + " LSNs");
    if (labels != 0 && labels != count) return refuse(std::to_string(labels) + " labels");
    for (size_t i = 0; i < count; ++i)
        if (auto ok = check_record_size(batch.records[i].size()); !ok)
            return fail(ok.error().code, "nothing was appended; at index " + std::to_string(i) +
                                             " of the batch is " + ok.error().message);
    return {};
}

Result<uint32_t> lines_back_to(std::optional<Lsn> previous, uint64_t lsn) {
    if (!previous) return 0;
    const uint64_t back = (lsn - previous->value) / format::kLineBytes;
    if (previous->value < lsn && previous->value % format::kLineBytes == 0 &&
        back <= UINT32_MAX / 2)
        return static_cast<uint32_t>(back);
    return fail(Errc::invalid_argument,
                "previous = " + std::to_string(previous->value) +
                    " is not an earlier LSN within 2^31 cache lines of this record at " +
                    std::to_string(lsn));
}

Error never_appended(const std::string& stream, Lsn lsn, uint64_t end) {
    return about_lsn(Errc::never_appended, lsn.value, stream,
                     "was never appended: the stream ends at " + std::to_string(end) +
                         "; use an LSN that append returned");
}

}  // namespace cinnabar::log
