#include "log/archiver.hpp"

#include <algorithm>
#include <utility>
#include <vector>

#include "base/check.hpp"
#include "log/same_history.hpp"
#include "pool/compare_copies.hpp"
#include "pool/system.hpp"

namespace cinnabar::log {

namespace {

// The segments stay pinned until the change is made, so that no truncation comes in between.
class ArchivePins {
  public:
    explicit ArchivePins(StreamCoreBase& stream) : stream_(stream) {}
    ArchivePins(const ArchivePins&) = delete;
    ArchivePins& operator=(const ArchivePins&) = delete;
    ~ArchivePins() {
        for (const uint64_t ordinal : ordinals_) stream_.unpin(ordinal);
    }

    Result<void> copy(const Archive& archive, format::LsnRange range, uint64_t span, uint64_t run) {
        for (uint64_t lsn = range.begin; lsn < range.end; lsn += span) {
            auto pinned = stream_.pin(lsn);
            if (!pinned) return fail(pinned.error());
            ordinals_.push_back(pinned->ordinal);
            const auto repaired = pool::repaired_copy(*stream_.space(), pinned->life, range.end);
            if (auto done =
                    archive.store(stream_.stream(), pinned->life, std::min(range.end, lsn + span),
                                  beginning_at(lsn + span), run);
                !done)
                return done;
        }
        return {};
    }

  private:
    Beginning beginning_at(uint64_t base_lsn) const {
        constexpr uint64_t kBytes = 4096;
        const uint64_t end = std::min(stream_.durable(), base_lsn + kBytes);
        if (end <= base_lsn) return {};
        const auto pinned = stream_.pin(base_lsn);
        if (!pinned) return {};
        const Beginning found = beginning_of(pinned->life, end);
        stream_.unpin(pinned->ordinal);
        return found;
    }

    StreamCoreBase& stream_;
    std::vector<uint64_t> ordinals_;
};

auto state_of_folder(const Archive& archive) {
    std::error_code ignored;
    return std::pair(archive.folder(), std::filesystem::last_write_time(archive.folder(), ignored));
}

}  // namespace

// The archive stays one history, because each writer has all of it, in every stream.
Result<void> Archiver::check_continues(const Archive& archive, const pool::Space& space,
                                       const FindStream& find) {
    const auto listing = archive.list();
    if (!listing) return fail(listing.error());
    const auto last_stream =
        format::read_register(space.id, format::register_key(format::RegisterRole::last_stream),
                              space.catalogue->last_stream);
    for (const auto& [number, lsns] : *listing) {
        // A corrupt file proves nothing.
        const auto newest = archive.open(number, lsns.back());
        if (!newest) continue;
        bool is_own = !last_stream || number <= last_stream->value;
        if (const auto stream = find(number)) {
            is_own = (*newest)->end_lsn <= stream->published();
            if (!is_own) return fail(archive.foreign(number, lsns.back()));
            if (auto pinned = stream->pin(lsns.back())) {
                const auto repaired =
                    pool::repaired_copy(*stream->space(), pinned->life, (*newest)->end_lsn);
                is_own = is_later_state_of(**newest, pinned->life);
                stream->unpin(pinned->ordinal);
            } else if (const uint64_t next = (*newest)->life.end_lsn();
                       next < stream->published()) {
                if (const auto successor = stream->pin(next)) {
                    is_own = can_follow(**newest, successor->life, stream->published());
                    stream->unpin(successor->ordinal);
                }
            }
        }
        if (!is_own) return fail(archive.foreign(number, lsns.back()));
    }
    return {};
}

Result<void> Archiver::archive_then(std::shared_ptr<StreamCoreBase> stream,
                                    std::optional<uint64_t> mark, const Source& source,
                                    const std::function<Result<void>()>& change) {
    const auto space = stream->space();
    const uint64_t span = format::frame_space(space->segment_bytes);
    const uint64_t begin = stream->low_water() / span * span;
    const uint64_t end = mark ? *mark / span * span : stream->published();
    auto archive = begin < end ? Archive::of_pool(*space) : std::optional<Archive>();
    if (!archive) return fail(archive.error());
    std::optional<ArchivePins> pins(*stream);
    Result<void> done;
    if (*archive) {
        const std::string name = pool::quoted((*archive)->folder());
        note("; released segments are still being copied to the archive " + name);
        (*archive)->create_for(source.owner());
        done = (*archive)->check_owner();
        if (done && last_seen_ != state_of_folder(**archive))
            done = check_continues(**archive, *space, source.stream);
        if (done) done = (*archive)->store_tables(source.tables());
        if (done) done = store_run(**archive);
        if (done) done = pins->copy(**archive, {begin, end}, span, run_.id);
        if (done) (*archive)->note_end(stream->stream(), end);
        if (done) last_seen_ = state_of_folder(**archive);
        note(done ? "" : "; the archive holds space back: " + done.error().message);
    }
    if (!done) {
        done.error().message =
            "nothing was released, because the archive lacks a segment of stream '" +
            stream->name() + "': " + done.error().message;
        return done;
    }
    if (!mark) {  // A stream that is held cannot be removed.
        pins.reset();
        stream.reset();
    }
    return change();
}

Result<void> Archiver::store_run(const Archive& archive) {
    CNB_CHECK(has_run());
    if (has_run_ == archive.folder()) return {};
    return archive.store_run(run_).map([&] { has_run_ = archive.folder(); });
}

void Archiver::note(std::string state) {
    const std::lock_guard lock(state_mutex_);
    state_ = std::move(state);
}

std::string Archiver::why_held() const {
    const std::lock_guard lock(state_mutex_);
    return state_;
}

}  // namespace cinnabar::log
