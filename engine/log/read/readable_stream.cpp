#include "log/read/readable_stream.hpp"

#include "log/backup/archive.hpp"
#include "pool/catalogue/tables.hpp"

namespace cinnabar {

Result<void> check_open(bool is_own_process, bool is_closed, const std::string& stream) {
    if (!is_own_process)
        return fail(Errc::forked,
                    "the log was opened before fork: the child must reopen it after the parent has "
                    "closed it");
    if (!is_closed) return {};
    return fail(Errc::failed, (stream.empty() ? "" : "stream '" + stream + "': ") +
                                  "the log was closed; open it again");
}

Error about_lsn(Errc code, uint64_t lsn, const std::string& stream, const std::string& predicate) {
    return {code,
            "LSN " + std::to_string(lsn) + " of stream '" + stream + "' " + predicate,
            Lsn{lsn},
            {}};
}

ReadableStream::ReadableStream(const format::StreamRow& entry, uint64_t segment_bytes)
    : number_(entry.stream),
      name_(pool::name_in(entry)),
      writers_((entry.flags & format::kStreamShared) != 0 ? Writers::many : Writers::one),
      segment_bytes_(segment_bytes) {}

tl::unexpected<Error> ReadableStream::refuse_writing() const {
    if (auto ok = usable(); !ok) return fail(std::move(ok.error()));
    if (writer_ != nullptr)
        return fail(Errc::invalid_argument,
                    "cannot append to stream '" + name_ +
                        "': a service such as a Raft log owns the pool, and manages its records; "
                        "use another pool");
    return fail(Errc::read_only,
                "stream '" + name_ + "': the log was opened read-only; open it for writing");
}

// If the archive's name is corrupt, the attempt to read from it says so.
bool ReadableStream::has_archive() const {
    const auto archive = log::Archive::of_pool(*space());
    return !archive || archive->has_value();
}

Result<uint64_t> ReadableStream::oldest() const {
    if (auto ok = usable(); !ok) return fail(std::move(ok.error()));
    const uint64_t mark = low_water();
    const auto archive = log::Archive::of_pool(*space());
    if (!archive) return fail(archive.error());
    if (!*archive) return mark;
    if (auto owned = (*archive)->check_owner(); !owned) return fail(std::move(owned.error()));
    return (*archive)->list().map([&](log::Archive::Listing all) {
        return std::min(mark / span() * span(), all[number_].empty() ? mark : all[number_].front());
    });
}

Result<log::Segment> ReadableStream::pin_or_fetch(uint64_t lsn) {
    auto segment = pin(lsn);
    if (segment || segment.error().code != Errc::below_low_water) return segment;
    const auto archive = log::Archive::of_pool(*space());
    if (!archive) return fail(archive.error());
    if (!*archive) return segment;
    const uint64_t base_lsn = lsn / span() * span();
    segment = log::SegmentSource(*space(), &**archive).in_archive(number_, base_lsn);
    if (segment || segment.error().code != Errc::not_found) return segment;
    const auto first = oldest();
    if (!first) return fail(first.error());
    if (lsn >= *first) return fail((*archive)->missing(name_, number_, base_lsn));
    return fail(
        about_lsn(Errc::below_low_water, lsn, name_,
                  "is older than its archive; read from LSN " + std::to_string(*first) + " on"));
}

}  // namespace cinnabar
