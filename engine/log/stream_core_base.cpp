#include "log/stream_core_base.hpp"

#include "log/reader_core.hpp"

namespace cinnabar {

Result<void> StreamCoreBase::truncate_after(const std::shared_ptr<StreamCoreBase>& stream,
                                            Lsn lsn) {
    if (auto ok = stream->writable(); !ok) return ok;
    if (auto ok = stream->check_truncation(); !ok) return ok;
    const uint64_t end = stream->appended();
    if (lsn.value >= end && lsn.value != 0) return stream->force(lsn);  // This is never_appended.
    if (end == 0) return {};
    if (auto forced = stream->force(Lsn{end - 1}); !forced) return forced;
    const auto first = ReaderCore(stream, end, Frontier::durable).first_record_from(lsn.value + 1);
    if (!first) return fail(first.error());
    if (!*first) return {};
    auto done = stream->discard_from(**first);
    stream->copies_.forget();
    return done;
}

}  // namespace cinnabar
