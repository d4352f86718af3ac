#include "backup/outside_data.hpp"

#include <algorithm>

#include "node/log/records.hpp"
#include "services/files/staging.hpp"
#include "services/memory/regions.hpp"

namespace cinnabar::backup {

namespace {

// This and the next are stored by the bindings, which this module cannot include.
constexpr std::string_view kRocksDbStream = "rocksdb-wal";

// The version, a space, and a random identity in hexadecimal.
bool is_postgres_ledger(std::string_view state) {
    constexpr size_t kIdentityEnd = 2 + 24;
    return (state.starts_with("1 ") || state.starts_with("2 ")) &&
           state.find_first_not_of("0123456789abcdef", 2) == kIdentityEnd;
}

// The three write a checkpoint before any other record, so the log always has one. A record of a
// kind that none of them uses spares the search for it.
std::optional<Outside> outside_by(const format::Frame& frame) {
    const uint16_t kind = frame.header.kind;
    if (kind == 1 || kind == 2 || kind >> 8 == 'M' || kind >> 8 == 'F') return {};
    if (kind != node::kCheckpoint) return Outside::nowhere;
    const auto checkpoint = node::decode_checkpoint(frame.payload());
    if (!checkpoint) return {};
    const std::string_view state(reinterpret_cast<const char*>(checkpoint->state.data()),
                                 checkpoint->state.size());
    if (state.starts_with(services::kRegionMagic) || state.starts_with(services::kCheckpointMagic))
        return Outside::regions;
    if (state.starts_with(services::kPlanMagic)) return Outside::folder;
    return is_postgres_ledger(state) ? Outside::postgres : Outside::nowhere;
}

}  // namespace

void OutsideData::read_on(const LivePool& pool, const StreamEntry& stream, uint16_t service,
                          Known& known) {
    while (!known.outside && known.read_to < stream.end) {
        const auto view = pool.find(stream, known.read_to);
        if (!view) throw_error(Errc::below_low_water, "the node's log was released meanwhile");
        std::optional<Outside> found;
        format::FrameCursor frame(view->segment.life, {known.read_to, stream.end});
        for (; frame && !found; frame.next())
            if (frame->is_valid() && frame->type() == format::FrameType::record &&
                frame->header.service == service)
                found = outside_by(*frame);
        view->require_unchanged();
        view->unmap();
        known = {found, frame->lsn};
    }
}

void OutsideData::find_in(const LivePool& pool, PoolState& state) {
    for (ServiceEntry& service : state.services) {
        const StreamEntry& stream = *state.stream_of(service.entry.stream);
        const std::string stream_name = pool::name_in(stream.entry);
        const std::string name = pool::name_in(service.entry);
        if (stream_name == kRocksDbStream) service.outside = Outside::rocksdb;
        if (stream_name != format::kNodeStream || name.starts_with(format::kManagerRowPrefix))
            continue;
        Known& known = known_[{service.row, name}];
        known.read_to = std::max(known.read_to, service.mark / state.span() * state.span());
        read_on(pool, stream, service.entry.service, known);
        service.outside = known.outside.value_or(Outside::nowhere);
    }
}

bool lacks_regions(const PoolState& state, const ServiceEntry& service) {
    return service.outside == Outside::regions &&
           std::ranges::count(state.regions, service.row, &RegionEntry::service_row) == 0;
}

std::vector<std::string> left_out_of(const PoolState& state) {
    std::vector<std::string> sentences;
    for (const ServiceEntry& service : state.services) {
        const std::string whose = " of participant '" + pool::name_in(service.entry) + "'";
        switch (service.outside) {
            case Outside::nowhere: break;
            case Outside::regions:
                if (lacks_regions(state, service))
                    sentences.push_back("the regions" + whose +
                                        " are not in the backup, and the node cannot open without "
                                        "them; let the running node back itself up instead");
                break;
            case Outside::folder:
                sentences.push_back("the folder of files" + whose +
                                    " is not in the backup; back it up separately");
                break;
            case Outside::postgres:
                sentences.push_back("the PostgreSQL database" + whose +
                                    " is not in the backup; back it up with PostgreSQL's tools");
                break;
            case Outside::rocksdb:
                sentences.emplace_back(
                    "RocksDB's table files are not in the backup, which has only its WAL; back the "
                    "database up with RocksDB's BackupEngine");
                break;
        }
    }
    return sentences;
}

std::string joined(const std::vector<std::string>& sentences) {
    std::string text;
    for (const std::string& sentence : sentences) text += (text.empty() ? "" : "; ") + sentence;
    return text;
}

}  // namespace cinnabar::backup
