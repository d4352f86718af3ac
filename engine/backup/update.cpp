// Implements Backup: adds a point to a folder.
#include <thread>

#include "backup/claim.hpp"
#include "backup/continuation.hpp"
#include "backup/node_regions.hpp"
#include "backup/outside_data.hpp"
#include "backup/sound_files.hpp"

namespace cinnabar {

namespace backup {

namespace {

// The program may change its working directory between updates.
std::filesystem::path anchored(const std::filesystem::path& path) {
    std::error_code error;
    std::filesystem::path absolute = std::filesystem::absolute(path, error);
    return error ? path : absolute;
}

}  // namespace

class Updater {
  public:
    Updater(const std::filesystem::path& pool, Node* node, const std::filesystem::path& folder,
            const BackupOptions& options)
        : node_(node),
          runner_(options.runner),
          allows_partial_(options.allow_partial),
          folder_(anchored(folder)),
          pool_(anchored(pool), options.lock_timeout),
          claim_(folder_, pool_, listing_) {
        // An earlier backup may have ended between its last rename and the sync.
        value_of(os::sync_directory(folder_.directory()));
        if (!listing_.points.empty()) newest_ = listing_.points.back();
        if (!listing_.data.empty()) last_name_ = listing_.data.back().time;
        if (!listing_.clocks.empty())
            last_name_ = std::max(last_name_, listing_.clocks.rbegin()->first);
        const auto any = [](const Manifest&) { return true; };
        if (auto sound = folder_.find_newest(listing_.points, any)) known_ = std::move(sound->pool);
        listing_ = {};
        load_newest(folder_.read_heartbeat().value_or(Heartbeat()).sound_files);
    }

    BackupReport update() {
        claim_.require_intact();
        const Time began = clock_now();
        const NodeRegions regions(node_);
        const bool is_first = !epoch_;
        if (last_ && !is_first &&
            (sound_.count() <= kFewFiles || began - checked_at_ > kFilesCheckedEvery))
            load_newest();
        BackupReport report = add_point(regions);
        // A disk can corrupt a file without a change of its status.
        if (is_first && !report.is_new) {
            sound_.forget();
            load_newest();
            if (!last_) report = add_point(regions);
        }
        folder_.write_heartbeat({newest_, began, pool_.file_identity(), sound_.digest()});
        // The point comes first, because a part of the data is better than none.
        if (!report.left_out.empty() && !allows_partial_)
            throw_error(Errc::gap, quoted(folder_.root()) +
                                       " has the pool, but cannot restore all data: " +
                                       joined(report.left_out) +
                                       ". If that data has another backup, set allow_partial");
        return report;
    }

  private:
    // A point is useless without the files of earlier ones, which another program may delete or
    // change. A few files are looked at in each update.
    static constexpr size_t kFewFiles = 256;
    static constexpr Time kFilesCheckedEvery = 60 * kSecond;

    BackupReport add_point(const NodeRegions& regions) {
        auto report = log::beside_writer([&] { return caught([&] { return attempt(regions); }); },
                                         "make the folder its archive (cinnabar archive)");
        return value_of(std::move(report));
    }

    // Only the folder's newest point is continued, because pruning always keeps that one.
    void load_newest(uint64_t sound_files = 0) {
        checked_at_ = clock_now();
        if (newest_ == 0) return;
        auto loaded = caught([&] {
            Point point = load_point(folder_, newest_);
            if (point.pool().id == pool_.superblock().pool_id)
                sound_.verify(point, sound_files, runner_);
            return point;
        });
        if (!loaded && !is_incomplete(loaded.error()) && loaded.error().code != Errc::corrupt)
            throw loaded.error();
        last_.reset();
        if (!loaded)
            why_base_ = loaded.error().message + ", so all is copied again, as a new base";
        else if (loaded->pool().id != pool_.superblock().pool_id)
            why_base_ =
                "the newest point is of another copy of the pool, so this one begins a new "
                "history; the earlier points stay restorable by their time";
        else
            last_ = std::move(*loaded);
    }

    // Time servers step a clock back by a little, which is waited for. After a larger step the
    // points keep their order, and a file of their own says what the clock showed.
    Time now_after(Time earlier) const {
        constexpr Time kWaitMax = 2 * kSecond;
        if (earlier >= kTimeMax)
            throw_error(Errc::already_exists, quoted(folder_.directory()) + " has a file of " +
                                                  text_of(earlier) + "; remove that file");
        if (const Time now = clock_now(); now <= earlier && earlier - now <= kWaitMax)
            std::this_thread::sleep_for(std::chrono::microseconds(earlier - now + 1));
        return std::max(clock_now(), earlier + 1);
    }

    // A clock that is behind would give a name again, which a killed backup may have used.
    Time next_name() {
        const Time now = now_after(newest_);
        return last_name_ = now == newest_ + 1 ? now_after(std::max(newest_, last_name_)) : now;
    }

    // A salvage would lose a corrupt record that the backup has.
    Error with_remedy(Error error, const std::string& corrupt_stream) const {
        if (error.code != Errc::corrupt || !error.lsn || !last_) return error;
        for (const StreamEntry& stream : last_->pool().streams)
            if (error.lsn->value < stream.end && pool::name_in(stream.entry) == corrupt_stream)
                error.message += ". The backup has that stream up to LSN " +
                                 std::to_string(stream.end) + ", so also restore its point of " +
                                 text_of(newest_) +
                                 ", and take only later records from the salvage";
        return error;
    }

    Snapshot take_snapshot() try {
        return pool_.take_snapshot(last_ ? &last_->pool() : nullptr);
    } catch (Error& error) {
        throw with_remedy(std::move(error), pool_.corrupt_stream());
    }

    // The regions come first, because the log must be at least as new as they are.
    BackupReport attempt(const NodeRegions& regions) {
        const Time began = next_name();
        PieceWriter writer(folder_, began);
        std::vector<Piece> pieces = regions.copy(last_ ? &*last_ : nullptr, writer, runner_);
        Snapshot snapshot = take_snapshot();
        Manifest manifest{now_after(began - 1), newest_,      0, false,
                          snapshot.is_skewed,   snapshot.pool};
        const Time clock = clock_now();
        outside_.find_in(pool_, manifest.pool);
        manifest.pool.regions = regions.entries();
        manifest.pieces = std::move(pieces);
        require_no_worse(manifest.pool);

        BackupReport report{.left_out = left_out_of(manifest.pool)};
        std::vector<uint64_t> from = plan(manifest.pool, snapshot.epoch != epoch_, report);
        manifest.history = report.is_base ? manifest.time : last_.value().manifest().history;
        // The first point of each process is full, so that pruning can cut before it.
        const bool is_always_full = !epoch_ || !manifest.pool.regions.empty();
        manifest.is_full = report.is_base || is_always_full || is_full_due(manifest.time);
        for (size_t index = 0; index < from.size(); ++index) {
            const StreamEntry& stream = manifest.pool.streams[index];
            if (last_)
                from[index] = merge_from(pool_, stream, last_->of_stream(stream.number()),
                                         from[index], manifest.pool.span(), is_always_full);
            if (auto done = caught([&] { copy_stream(stream, from[index], manifest, writer); });
                !done)
                throw with_remedy(std::move(done.error()), pool::name_in(stream.entry));
        }
        pool_.require_not_truncated(snapshot);

        report.is_new =
            report.is_base || writer.bytes_copied() != 0 || manifest.pool != last_.value().pool();
        if (report.is_new) commit(std::move(manifest), clock, writer, report);
        epoch_ = std::move(snapshot.epoch);
        report.time = point_time(newest_);
        return report;
    }

    // A restore would prefer the new point, and pruning would delete those that can be opened.
    void require_no_worse(const PoolState& now) const {
        for (const RegionEntry& region : known_.regions) {
            const auto& name =
                std::ranges::find(known_.services, region.service_row, &ServiceEntry::row)
                    ->entry.name;
            for (const ServiceEntry& service : now.services)
                if (service.entry.name == name && lacks_regions(now, service))
                    throw_error(Errc::invalid_argument,
                                quoted(folder_.root()) +
                                    " has a node's own backup, with the regions of participant '" +
                                    pool::name_in(service.entry) +
                                    "', and this point would lack them; let the node back itself "
                                    "up, or choose another folder");
        }
    }

    // Returns for each stream the LSN from which it is to be copied.
    std::vector<uint64_t> plan(const PoolState& now, bool must_compare,
                               BackupReport& report) const {
        std::vector<uint64_t> from, retained;
        for (const StreamEntry& stream : now.streams) retained.push_back(now.begin_of(stream));
        report.is_base = !last_;
        if (!last_) {
            report.notes.push_back(why_base_);
            return retained;
        }
        bool is_other_history = now.last_stream < last_->pool().last_stream;
        for (const StreamEntry& stream : now.streams) {
            const Continuation next =
                find_continuation(folder_, pool_, now, stream, last_->of_stream(stream.number()),
                                  must_compare, runner_);
            from.push_back(next.from);
            if (next.corrupt_at)
                report.notes.push_back(
                    "stream '" + pool::name_in(stream.entry) + "' is corrupt at LSN " +
                    std::to_string(*next.corrupt_at) +
                    " in the pool or its archive, but the backup has that record; to get a sound "
                    "pool, stop the writer, back up once more, and restore");
            is_other_history |= next.kind == Continuation::Kind::other_history;
            if (next.kind != Continuation::Kind::overtaken) continue;
            report.is_base = report.was_overtaken = true;
            report.notes.push_back(
                "the writer has overtaken the backup: stream '" + pool::name_in(stream.entry) +
                "' was released up to LSN " + std::to_string(next.from) +
                " before it was copied, so this point is a new base. To keep every record, make "
                "the folder the pool's archive (cinnabar archive)");
        }
        if (!is_other_history) return from;
        report.is_base = true;
        report.was_overtaken = false;
        report.notes = {
            "the pool does not continue the newest point: it was rolled back, or is a clone. It "
            "begins a new history; the earlier points stay restorable by their time"};
        return retained;
    }

    // A full manifest then adds the size of some pieces to each point, on average.
    bool is_full_due(Time now) const {
        constexpr Time kAgeMax = 3600 * kSecond;
        constexpr uint64_t kPiecesPerPoint = 16;
        const Point& last = last_.value();
        uint64_t pieces = 0;
        for (const StreamEntry& stream : last.pool().streams)
            pieces += last.of_stream(stream.number()).size();
        return last.changes_since_full() >= pieces / kPiecesPerPoint ||
               now - last.full_time() > kAgeMax;
    }

    void copy_stream(const StreamEntry& stream, uint64_t from, Manifest& manifest,
                     PieceWriter& writer) const {
        if (manifest.is_full && last_)
            for (const Piece& piece : last_->of_stream(stream.number()))
                if (piece.begin >= manifest.pool.begin_of(stream) && piece.end <= from)
                    manifest.pieces.push_back(piece);
        if (from == stream.end) return;
        const uint64_t span = manifest.pool.span();
        const auto copy = [&](size_t item) {
            const uint64_t base_lsn = (from / span + item) * span;
            return pool_.copy(stream,
                              {std::max(from, base_lsn), std::min(stream.end, base_lsn + span)});
        };
        run_job(runner_, "copying stream '" + pool::name_in(stream.entry) + "'",
                (stream.end - 1) / span - from / span + 1, copy,
                [&](size_t, const CompressedPiece& one) {
                    manifest.pieces.push_back(writer.add(one));
                });
    }

    void commit(Manifest manifest, Time clock, PieceWriter& writer, BackupReport& report) {
        claim_.require_intact();
        writer.commit(manifest, clock);
        const bool was_clock_behind = std::exchange(is_clock_behind_, clock < manifest.time);
        if (is_clock_behind_ && !was_clock_behind)
            report.notes.push_back(
                "the clock says " + text_of(clock) + ", but " + quoted(folder_.root()) +
                " has a point of " + text_of(newest_) +
                "; check the clock. Until it passes that time, new points are named just after it, "
                "and restoring and pruning go by what the clock showed");
        newest_ = manifest.time;
        known_ = manifest.pool;
        report.bytes_copied = writer.bytes_copied();
        report.bytes_written = writer.bytes_written();
        if (manifest.is_skewed) report.notes.emplace_back(kSkewedNote);
        Point point = std::exchange(last_, {}).value_or(Point());
        point.apply(folder_, std::move(manifest));
        sound_.add_written(point);
        last_ = std::move(point);
    }

    Node* const node_;
    const BulkRunner runner_;
    const bool allows_partial_;
    const Folder folder_;
    LivePool pool_;
    Listing listing_;  // Only the constructor uses it.
    const Claim claim_;
    OutsideData outside_;
    SoundFiles sound_{folder_};
    Time newest_ = 0;            // Of the folder, or 0.
    std::optional<Point> last_;  // That point, if it is complete and of this pool.
    // Why it is not.
    std::string why_base_ = quoted(folder_.root()) + " had no restore point, so this is its first";
    PoolState known_;     // Of the newest sound manifest, even if its point has lost a file.
    Time last_name_ = 0;  // The latest time in the name of a file that is no manifest.
    bool is_clock_behind_ = false;
    Time checked_at_ = 0;
    std::optional<Epoch> epoch_;  // In which the pool last had the pieces of the newest point.
};

}  // namespace backup

Backup::Backup(std::unique_ptr<backup::Updater> updater) : updater_(std::move(updater)) {}
Backup::Backup(Backup&&) noexcept = default;
Backup& Backup::operator=(Backup&&) noexcept = default;
Backup::~Backup() = default;

Result<Backup> Backup::open(const std::filesystem::path& pool, const std::filesystem::path& folder,
                            const BackupOptions& options) {
    return backup::public_call("back up the pool", [&] {
        return Backup(std::make_unique<backup::Updater>(pool, nullptr, folder, options));
    });
}

Result<Backup> Backup::open(Node& node, const std::filesystem::path& folder,
                            const BackupOptions& options) {
    return backup::public_call("back up the node", [&] {
        return Backup(
            std::make_unique<backup::Updater>(backup::pool_path_of(node), &node, folder, options));
    });
}

Result<BackupReport> Backup::update() {
    if (!updater_) return fail(Errc::invalid_argument, "the backup was moved to another object");
    return backup::public_call("back up the pool", [this] { return updater_->update(); });
}

Result<BackupReport> back_up(const std::filesystem::path& pool, const std::filesystem::path& folder,
                             const BackupOptions& options) {
    return Backup::open(pool, folder, options).and_then([](Backup&& one) { return one.update(); });
}

Result<BackupReport> back_up(Node& node, const std::filesystem::path& folder,
                             const BackupOptions& options) {
    return Backup::open(node, folder, options).and_then([](Backup&& one) { return one.update(); });
}

}  // namespace cinnabar
