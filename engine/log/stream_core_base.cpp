#include "log/stream_core_base.hpp"

#include <algorithm>

#include "log/archive.hpp"
#include "log/reader_core.hpp"

namespace cinnabar {

namespace {

// A copy may be all that is left of a record that the truncation is to keep.
Result<void> check_no_older_copy(const std::shared_ptr<StreamCoreBase>& stream, uint64_t from,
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

// If the archive's name is corrupt, the attempt to read from it says so.
bool StreamCoreBase::has_archive() const {
    const auto archive = log::Archive::of_pool(*space());
    return !archive || archive->has_value();
}

Result<uint64_t> StreamCoreBase::oldest() const {
    if (auto ok = usable(); !ok) return fail(std::move(ok.error()));
    const uint64_t mark = low_water();
    const auto archive = log::Archive::of_pool(*space());
    if (!archive) return fail(archive.error());
    if (!*archive) return mark;
    if (auto owned = (*archive)->check_owner(); !owned) return fail(std::move(owned.error()));
    const uint64_t span = format::frame_space(space()->segment_bytes);
    return (*archive)->list(stream()).map([&](const std::vector<uint64_t>& lsns) {
        return std::min(mark / span * span, lsns.empty() ? mark : lsns.front());
    });
}

Result<StreamCoreBase::Pinned> StreamCoreBase::pin_or_fetch(uint64_t lsn) {
    auto pinned = pin(lsn);
    if (pinned || pinned.error().code != Errc::below_low_water) return pinned;
    const auto archive = log::Archive::of_pool(*space());
    if (!archive) return fail(archive.error());
    if (!*archive) return pinned;
    const uint64_t span = format::frame_space(space()->segment_bytes);
    auto segment = (*archive)->open(stream(), lsn / span * span);
    if (segment)
        return Pinned{.ordinal = lsn / span,
                      .life = (*segment)->life,
                      .file_offset = (*segment)->file_offset,
                      .archived = *segment};
    if (segment.error().code != Errc::not_found) return fail(std::move(segment.error()));
    const auto first = oldest();
    if (!first) return fail(first.error());
    if (lsn >= *first) return fail((*archive)->missing(name(), stream(), lsn / span * span));
    return fail({Errc::below_low_water,
                 "LSN " + std::to_string(lsn) + " of stream '" + name() +
                     "' is older than its archive; read from LSN " + std::to_string(*first) + " on",
                 Lsn{lsn}, std::nullopt});
}

Result<void> StreamCoreBase::truncate_after(const std::shared_ptr<StreamCoreBase>& stream,
                                            Lsn lsn) {
    if (auto ok = stream->writable(); !ok) return ok;
    if (auto ok = stream->check_truncation(); !ok) return ok;
    const uint64_t end = stream->appended();
    if (lsn.value >= end && lsn.value != 0) return stream->force(lsn);  // This is never_appended.
    if (end == 0) return {};
    if (const uint64_t mark = stream->low_water(); lsn.value + 1 < mark)
        return fail({Errc::below_low_water,
                     "stream '" + stream->name() + "' cannot be truncated after LSN " +
                         std::to_string(lsn.value) + ", because the records below LSN " +
                         std::to_string(mark) + " were released; LSN " + std::to_string(mark - 1) +
                         " discards all others",
                     lsn, std::nullopt});
    if (auto forced = stream->force(Lsn{end - 1}); !forced) return forced;
    const auto first = ReaderCore(stream, end, Frontier::durable).first_record_from(lsn.value + 1);
    if (!first) return fail(first.error());
    if (!*first) return {};
    if (auto ok = check_no_older_copy(stream, **first, lsn); !ok) return ok;
    auto done = stream->discard_from(**first);
    stream->copies_.forget();
    return done;
}

}  // namespace cinnabar
