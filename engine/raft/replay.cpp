#include "raft/replay.hpp"

#include <utility>

namespace cinnabar::raft {

namespace {

class Replay {
  public:
    Replay(const Stream& stream, Index& index) : stream_(stream), index_(index) {}

    // Applies the records from `from` on, until the end or an error.
    Result<void> apply_from(std::optional<Lsn> from) {
        position_ = from.value_or(stream_.low_water());
        Result<Reader> reader = stream_.read(from);
        if (!reader) return fail(std::move(reader.error()));
        for (;; position_ = reader->position()) {
            const auto next = reader->next();
            if (!next) return fail(next.error());
            if (!*next) return {};
            if (auto applied = apply(**next); !applied) return applied;
        }
    }

    // The corrupt record cannot say what it held. The hole that it leaves before later records can.
    std::string name_loss(const Error& error) {
        constexpr uint64_t kLineBytes = 64, kAttemptsMax = 1024;
        const std::string fallback = name_successor();
        Lsn from = error.lsn.value_or(position_);
        for (uint64_t attempt = 0; attempt < kAttemptsMax; ++attempt) {
            from = {std::max(from, position_).value / kLineBytes * kLineBytes + kLineBytes};
            if (from >= stream_.durable() || apply_from(from)) break;
        }
        return index_.name_hole().value_or(fallback);
    }

    // Names the record after the last one that was applied.
    std::string name_successor() const {
        std::string name = "the first record of the Raft log";
        Result<Reader> reader = stream_.read(last_);
        if (!last_ || !reader) return name;
        if (const Result<Record> record = reader->at(*last_)) {
            size_t offset = 0;
            while (const auto item = decode(as_text(record->payload), offset))
                name = "the record after " + text_of(*item);
        }
        return name;
    }

  private:
    Result<void> apply(const Record& record) {
        const auto about = [&](Errc code, const std::string& what) {
            return fail(Error{code,
                              "the Raft record at LSN " + std::to_string(record.lsn.value) + what,
                              record.lsn, std::nullopt});
        };
        if (record.kind != kRecordVersion)
            return about(Errc::unsupported_version,
                         " has version " + std::to_string(record.kind) +
                             ": open the pool with the release that wrote it");
        if (!index_.apply(as_text(record.payload), record.lsn))
            return about(Errc::corrupt, " is malformed");
        last_ = record.lsn;
        return {};
    }

    const Stream& stream_;
    Index& index_;
    Lsn position_;
    std::optional<Lsn> last_;
};

}  // namespace

Result<void> replay(const Log& log, const Stream& stream, Index& index) {
    Replay replay(stream, index);
    if (auto done = replay.apply_from({}); !done) {
        const Error& error = done.error();
        const bool is_loss = error.code == Errc::corrupt || error.code == Errc::gap;
        return is_loss ? lost(replay.name_loss(error), error) : done;
    }
    // A read-only log ends where the corruption begins.
    for (const Damage& damage : log.report().damage)
        if (!damage.repairable)
            return lost(replay.name_successor(),
                        {Errc::corrupt, "the pool has the corruption " + damage.verdict, damage.lsn,
                         damage.range});
    if (const auto missing = index.name_hole())
        return lost(*missing, fail(Errc::corrupt, "the log has no record of it").value());
    return {};
}

tl::unexpected<Error> lost(const std::string& what, Error cause) {
    if (cause.code == Errc::corrupt || cause.code == Errc::gap)
        cause.message = what + " cannot be read (" + cause.message +
                        "); unless a mirror can repair the pool, remove this member from its "
                        "cluster and add it again with a new pool";
    return fail(std::move(cause));
}

}  // namespace cinnabar::raft
