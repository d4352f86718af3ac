#include "backup/point.hpp"

#include <algorithm>

namespace cinnabar::backup {

const Pieces& Point::of(const Source& source) const {
    static const Pieces none;
    const auto found = pieces_.find(source);
    return found == pieces_.end() ? none : found->second;
}

const Pieces& Point::of_stream(uint32_t number) const {
    return of({false, number});
}

const Pieces& Point::of_region(size_t index) const {
    return of({true, static_cast<uint32_t>(index)});
}

std::vector<Piece> Point::all_pieces() const {
    std::vector<Piece> all;
    for (const auto& [source, pieces] : pieces_)
        all.insert(all.end(), pieces.begin(), pieces.end());
    return all;
}

void Point::apply(const Folder& folder, Manifest next, const IsLost& is_lost) {
    CNB_CHECK(leads_to(next), {"time", next.time}, {"present", manifest_.time});
    const bool is_same_pool = next.history == manifest_.history && next.pool.id == pool().id &&
                              next.pool.segment_bytes == pool().segment_bytes;
    if (!is_same_pool || (next.is_full && !keeps_released_)) {
        pieces_.clear();
        lost_.clear();
    }
    changes_since_full_ = next.is_full ? 0 : changes_since_full_ + 1;
    if (next.is_full) full_time_ = next.time;
    const std::vector<Piece> added = std::exchange(next.pieces, {});
    manifest_ = std::move(next);
    for (const Piece& piece : added) add(piece, is_lost && is_lost(piece));
    drop_unneeded();
    if (!covers_everything())
        throw_error(Errc::corrupt, quoted(folder.manifest_path(manifest_.time)) +
                                       " is corrupt: its pieces do not cover the pool");
}

// A piece replaces those from its start on. After a hole it replaces all.
void Point::add(const Piece& piece, bool is_lost) {
    const Source source{piece.is_of_region(), piece.source};
    Pieces& pieces = pieces_[source];
    while (!pieces.empty() && pieces.back().end != piece.begin) {
        lost_.erase({source, pieces.back().begin});
        pieces.pop_back();
    }
    pieces.push_back(piece);
    if (is_lost) lost_.emplace(source, piece.begin);
}

void Point::drop_unneeded() {
    for (auto& [source, pieces] : pieces_) {
        const auto [is_region, number] = source;
        uint64_t begin = is_region && number < pool().regions.size() ? 0 : UINT64_MAX;
        if (const StreamEntry* stream = is_region ? nullptr : pool().stream_of(number))
            begin = keeps_released_ ? 0 : pool().begin_of(*stream);
        // Pruning may have taken the first pieces of a released segment.
        for (; !pieces.empty() &&
               (pieces.front().end <= begin || pieces.front().begin % pool().span() != 0);
             pieces.pop_front())
            lost_.erase({source, pieces.front().begin});
    }
    std::erase_if(pieces_, [](const auto& entry) { return entry.second.empty(); });
}

bool Point::covers_everything() const {
    const auto covers = [](const Pieces& pieces, uint64_t begin, uint64_t end) {
        return pieces.empty() ? end == 0
                              : pieces.front().begin <= begin && pieces.back().end == end;
    };
    for (size_t index = 0; index < pool().regions.size(); ++index)
        if (!covers(of_region(index), 0, pool().regions[index].bytes)) return false;
    return std::ranges::all_of(pool().streams, [&](const StreamEntry& stream) {
        return covers(of_stream(stream.number()), pool().begin_of(stream), stream.end);
    });
}

namespace {

// A full manifest ends the search if the point before it is older than `oldest`. The manifests are
// read twice, so that only their times are held meanwhile.
Point load_back_to(const Folder& folder, Time time, Time oldest, bool with_released) {
    std::vector<Time> chain;
    for (Time next = time; next != 0;) {
        const Manifest manifest = folder.read_manifest(next);
        chain.push_back(next);
        const bool is_first =
            manifest.is_base() || (manifest.is_full && manifest.previous < oldest);
        next = is_first ? 0 : manifest.previous;
    }
    Point point(with_released);
    for (; !chain.empty(); chain.pop_back())
        point.apply(folder, folder.read_manifest(chain.back()));
    MissingPieces is_missing(folder);
    for (const Piece& piece : point.all_pieces())
        if (is_missing(piece))
            throw_error(Errc::not_found,
                        quoted(folder.data_path(piece.file)) + " is missing or cut short");
    return point;
}

}  // namespace

Point load_point(const Folder& folder, Time time) {
    return load_back_to(folder, time, time, false);
}

// A copy of the folder may have kept what the original has pruned.
Point load_with_released(const Folder& folder, Time time, std::vector<std::string>& notes) {
    const Listing listing = folder.list_backup();
    const Time pruned_before = listing.pruned_before();
    auto point = caught([&] {
        return load_back_to(folder, time, std::min(pruned_before, listing.points.front()), true);
    });
    if (!point && is_incomplete(point.error())) {
        notes.push_back(point.error().message + ", so the records that were released before " +
                        text_of(std::min(time, pruned_before)) + " are not restored");
        point = caught([&] { return load_back_to(folder, time, pruned_before, true); });
    }
    if (!point) point.error().message += ", and the released records need it; restore without them";
    return value_of(std::move(point));
}

void for_each_complete_point(const Folder& folder, std::span<const Time> points,
                             const IsLost& is_lost, const std::function<void(const Point&)>& visit,
                             const std::function<void(Time, const Error&)>& report) {
    Point point;
    for (const Time time : points) {
        const auto applied = caught([&] {
            Manifest manifest = folder.read_manifest(time);
            if (point.leads_to(manifest)) point.apply(folder, std::move(manifest), is_lost);
        });
        if (!applied && !is_fault_of_file(applied.error())) throw applied.error();
        if (!applied) point = Point();
        if (!applied) report(time, applied.error());
        if (point.manifest().time == time && !point.has_lost_pieces()) visit(point);
    }
}

std::optional<Time> last_complete_point(const Folder& folder, std::span<const Time> points,
                                        const std::function<bool(const Point&)>& is_wanted) {
    if (points.empty()) return {};
    if (!is_wanted && caught([&] { return load_point(folder, points.back()); }))
        return points.back();
    std::optional<Time> last;
    std::optional<Error> undecided;  // It is about a point after `last`.
    const auto visit = [&](const Point& point) {
        if (is_wanted && !is_wanted(point)) return;
        last = point.manifest().time;
        undecided.reset();
    };
    const auto report = [&](Time, const Error& error) {
        if (!is_missing_or_corrupt(error)) undecided = error;
    };
    for_each_complete_point(folder, points, MissingPieces(folder), visit, report);
    if (undecided)
        throw_error(undecided->code, "cannot tell which points are complete: " +
                                         undecided->message + ". If that file is lost, remove it");
    return last;
}

Error newest_point_missing(const Folder& folder, Time point) {
    return fail(Errc::not_found,
                quoted(folder.manifest_path(point)) +
                    " is missing, so the folder is incomplete and lacks the newest "
                    "records; if it is a copy, copy it again")
        .value();
}

void verify_pieces(const Folder& folder, std::span<const Piece> pieces, const BulkRunner& runner,
                   const std::function<void(const Piece&, const Error&)>& report) {
    const auto read = [&](size_t item) {
        const Piece& piece = pieces[item];
        const auto buffer = std::make_unique_for_overwrite<std::byte[]>(piece.bytes);
        return caught([&] { folder.read_piece(piece, {buffer.get(), piece.bytes}); });
    };
    run_job(runner, "verifying the backup", pieces.size(), read,
            [&](size_t item, const Result<void>& done) {
                if (done) return;
                if (!is_fault_of_file(done.error())) throw done.error();
                report(pieces[item], done.error());
            });
}

}  // namespace cinnabar::backup
