#include "verify/log/oracle.hpp"

#include <algorithm>

#include "log/recovery/scan.hpp"

namespace cinnabar::trials {

namespace {

std::string lsn_of(const Appended& appended) {
    return std::to_string(appended.lsn.value);
}

std::string compare_mark(const StreamHistory& past, uint64_t mark) {
    if (mark == past.released || mark == past.low_water) return "";
    return "the low-water mark is " + std::to_string(mark) + ": up to " +
           std::to_string(past.released) + " was released" +
           (past.low_water == past.released
                ? ""
                : ", and up to " + std::to_string(past.low_water) + " requested");
}

std::string compare_marks(const StreamHistory& past, const Life& life) {
    for (const auto& [service, mark] : past.marks) {
        const uint64_t now = life.any_engine().mark(ServiceId{service}).value;
        if (now != mark.released && now != mark.asked)
            return "the low-water mark of service " + std::to_string(service) + " is " +
                   std::to_string(now) + ", but " + std::to_string(mark.released) + " was released";
    }
    return "";
}

std::string compare(const StreamHistory& past, const Records& records, uint64_t mark) {
    if (std::string wrong = compare_mark(past, mark); !wrong.empty()) return wrong;
    auto at = std::ranges::lower_bound(past.appended, Lsn{mark}, {}, &Appended::lsn);
    uint64_t end = mark;
    for (const auto& [lsn, told, payload] : records) {
        if (at == past.appended.end())
            return "a record at LSN " + std::to_string(lsn.value) + " that was never appended";
        if (payload != record_bytes(at->number, at->length))
            return "LSN " + std::to_string(lsn.value) + " is not record " +
                   std::to_string(at->number);
        if (told != at->told)
            return "record " + std::to_string(at->number) + " at LSN " + std::to_string(lsn.value) +
                   " was appended with a different durability, service, kind or previous LSN";
        // One that is in flight may have crossed into a new segment.
        if (at->in_flight ? lsn < at->lsn : lsn != at->lsn)
            return "record " + std::to_string(at->number) + " is at LSN " +
                   std::to_string(lsn.value) + " but was appended at " + lsn_of(*at);
        end = lsn.value + format::padded_bytes(payload.size());
        ++at;
    }
    if (at != past.appended.end() && at->lsn.value < past.acknowledged)
        return "acknowledged record " + std::to_string(at->number) + " at LSN " + lsn_of(*at) +
               " is lost; the log ends at " + std::to_string(end);
    if (!records.empty() && std::prev(at)->needs_next)
        return "an atomic batch is recovered only up to record " +
               std::to_string(std::prev(at)->number);
    return "";
}

std::string compare_stream(const StreamHistory& past, const Records& records,
                           const ReadableStream& core) {
    std::string wrong = compare(past, records, core.low_water());
    if (wrong.empty() && core.appended() < past.discarded_to)
        wrong = "the log continues at LSN " + std::to_string(core.appended()) +
                ", but the LSNs below " + std::to_string(past.discarded_to) + " were used";
    if (wrong.empty() || !past.truncating) return wrong;
    StreamHistory truncated = past;
    truncated.finish_truncation();
    const std::string other = compare_stream(truncated, records, core);
    return other.empty() ? "" : "without the truncation, " + wrong + "; with it, " + other;
}

uint64_t lines_to_discard(const pool::Space& space) {
    uint64_t bytes = 0;
    for (const format::StreamRow& row : space.catalogue->streams) {
        if (row.stream == 0) continue;
        const format::LsnRange range = pool::unfinished_truncation(space, row.stream);
        bytes += range.end - std::min(range.begin, range.end);
    }
    return bytes / format::kLineBytes;
}

}  // namespace

std::string compare(Life& life, const History& history) {
    for (const auto& [stream, past] : history) {
        const auto records = life.read(stream);
        if (!records)
            return stream + ": " + std::string(name_of(records.error().code)) + ": " +
                   records.error().message;
        std::string wrong = compare_stream(past, *records, *life.any_engine().stream(stream));
        if (wrong.empty()) wrong = compare_marks(past, life);
        if (!wrong.empty()) return stream + ": " + wrong;
    }
    return "";
}

std::string deliver(Life& life, History& history) {
    if (std::string wrong = compare(life, history); !wrong.empty()) return wrong;
    if (std::string wrong = check_structure(life.pool()); !wrong.empty()) return wrong;
    for (auto& [stream, past] : history) {
        past.released = past.low_water = life.any_engine().stream(stream)->low_water();
        for (auto& [service, mark] : past.marks)
            mark.released = mark.asked = life.any_engine().mark(ServiceId{service}).value;
        std::erase_if(past.appended,
                      [&](const Appended& one) { return one.lsn.value < past.released; });
        const auto records = life.read(stream);
        past.appended.resize(records->size());
        for (size_t i = 0; i < records->size(); ++i) {
            past.appended[i].lsn = (*records)[i].lsn;
            past.appended[i].in_flight = false;
        }
        if (!past.appended.empty()) past.appended.back().needs_next = false;
        if (past.truncating) past.discarded_to = life.any_engine().stream(stream)->appended();
        past.truncating.reset();
        past.last_number += 1000;  // what comes is told from what is gone
        life.note_durable(history, stream);
    }
    return "";
}

std::string check_structure(const SimPool& pool) {
    const log::PoolScan scan = log::scan_pool(pool.space(), sim::run_serially);
    for (size_t i = 0; i < scan.heads.size(); ++i)
        if (scan.heads[i].header.generation > scan.ceiling)
            return "segment " + std::to_string(i) + ": its generation is above the ceiling";
    for (const log::ResolvedStream& stream : scan.streams)
        for (const log::SegmentId& id : stream.segments)
            if (scan.heads[id.segment].header.one_copy)
                return "segment " + std::to_string(id.segment) +
                       ": attached with only one header copy";
    return "";
}

std::string check_work(const pool::Space& space, const Life::Work& work,
                       std::span<const StreamReport> streams, uint64_t lines_to_discard) {
    const uint64_t segments = space.segments.size();
    const uint64_t tail_lines = (space.segment_bytes - format::kFramesOffset) / format::kLineBytes;
    const uint64_t pages = segments * (1 + space.segment_bytes / format::kPageBytes);
    const auto& [stores, fences] = work;
    uint64_t flushed = 0;
    for (const StreamReport& stream : streams) {
        flushed += stream.bytes_flushed;
        if (stream.lines_erased > tail_lines) return "recovery erases more than one tail";
    }
    if (fences > 8 + 3 * segments) return "recovery fences " + std::to_string(fences) + " times";
    if (stores > streams.size() * tail_lines + lines_to_discard + pages + 8 + 3 * segments)
        return "recovery stores " + std::to_string(stores) + " times";
    if (flushed > segments * space.segment_bytes)
        return "recovery flushes more bytes than the pool has";
    return "";
}

std::string recover(const SimPool& crashed, Life& life) {
    if (std::string wrong = check_structure(crashed); !wrong.empty()) return wrong;
    const uint64_t discarded = lines_to_discard(crashed.space());
    if (auto opened = life.open(); !opened)
        return "open: " + std::string(name_of(opened.error().code)) + ": " + opened.error().message;
    return check_work(crashed.space(), life.work_of_open(), life.report().streams, discarded);
}

std::string recover_and_compare(const SimPool& crashed, Life& life, const History& history) {
    std::string wrong = recover(crashed, life);
    return wrong.empty() ? compare(life, history) : wrong;
}

std::string recover_and_compare(const SimPool& pool, std::span<const std::byte> image,
                                const History& history, const Life::Options& options) {
    SimPool copy(pool, image);
    Life life(copy, options);
    return recover_and_compare(copy, life, history);
}

std::string recover_and_compare(const SimPool& pool, sim::Image& image, const History& history,
                                const Life::Options& options) {
    Crashed crashed(pool, image, options);
    return recover_and_compare(crashed.pool, crashed.life, history);
}

}  // namespace cinnabar::trials
