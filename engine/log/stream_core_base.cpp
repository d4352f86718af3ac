#include "log/stream_core_base.hpp"

#include <algorithm>

#include "log/archive.hpp"
#include "log/reader_core.hpp"

namespace cinnabar {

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
    auto done = stream->discard_from(**first);
    stream->copies_.forget();
    return done;
}

}  // namespace cinnabar
