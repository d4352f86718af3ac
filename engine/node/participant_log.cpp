#include "node/participant_log.hpp"

#include <algorithm>
#include <mutex>
#include <utility>
#include <vector>

#include "base/check.hpp"
#include "node/records.hpp"
#include "node/relocation.hpp"

namespace cinnabar::node {

namespace {

tl::unexpected<Error> already_answered(const Tid& tid) {
    return fail(Errc::ended, "the prepare request for transaction " + text_of(tid) +
                                 " was already answered: no records can be added to the vote");
}

// Another participant may release the log between the two calls. Then the record has a newer copy.
Result<Reader> open_reader_at(const Stream& stream, Lsn origin) {
    for (;;) {
        const auto location = stream.locate(origin);
        if (!location) return fail(location.error());
        auto reader = stream.read(*location, Frontier::published);
        if (reader || reader.error().code != Errc::below_low_water) return reader;
    }
}

}  // namespace

Result<Lsn> ParticipantLog::append(const Tid& tid, ServiceId service, Bytes record, uint16_t kind) {
    if (!participants_.keeps_records(service))
        return fail(Errc::invalid_argument, "service '" + participants_.find(service)->name() +
                                                "' keeps no records: construct it with "
                                                "Keeps::records");
    if (kind >= kKindsEnd)
        return fail(Errc::invalid_argument, "a record's kind must be below 0xFF00");
    const TidBytes prefix = encode(tid);
    const Bytes pieces[] = {prefix, record};
    auto lsn = log_.pool().stream().append(
        pieces, {.durability = Durability::lazy, .service = service, .kind = kind});
    if (!lsn && lsn.error().code == Errc::full) {
        const std::string absent = participants_.describe_absent(log_.pool().stream().oldest_end());
        lsn.error().message +=
            "; " +
            (absent.empty() ? "a service of a node frees space with Service::checkpoint" : absent);
    }
    return lsn;
}

// The append counts as an enlistment, so that a concurrent checkpoint does not release the record.
Result<Lsn> ParticipantLog::append_before_vote(const Tid& tid, ServiceId service, uint32_t request,
                                               Bytes record, uint16_t kind) {
    {
        std::lock_guard lock(mutex_.of(tid));
        if (!table_.awaits_vote(tid, service, request)) return already_answered(tid);
        table_.branch(tid).participation_of(service).begin_enlistment(log_);
    }
    auto lsn = append(tid, service, record, kind);
    std::lock_guard lock(mutex_.of(tid));
    // Another thread may have answered the request and ended the transaction.
    Branch* const branch = table_.find_branch(tid);
    if (branch == nullptr) return already_answered(tid);
    Participation& part = branch->participation_of(service);
    if (lsn)
        part.end_enlistment({*lsn}, copy_bytes(record.size()));
    else
        part.end_enlistment({}, 0);
    return lsn;
}

Result<void> ParticipantLog::read_back(const Tid& tid, ServiceId service,
                                       const std::function<void(const Written&)>& visit) {
    std::vector<Lsn> origins;
    {
        std::lock_guard lock(mutex_.of(tid));
        if (Branch* branch = table_.find_branch(tid))
            origins = branch->participation_of(service).records;
    }
    if (origins.empty()) return {};
    std::ranges::sort(origins, std::greater{});
    Stream& stream = log_.pool().stream();
    // A record is readable only when other threads have finished all records before it. A force
    // waits for them.
    if (stream.published() <= origins.front())
        if (auto done = stream.force(origins.front()); !done) return done;
    for (const Lsn origin : origins) {
        auto reader = open_reader_at(stream, origin);
        if (!reader) return fail(std::move(reader.error()));
        auto next = reader->next();
        if (!next) return fail(std::move(next.error()));
        CNB_CHECK(next->has_value(), {"lsn", origin.value});
        const Record& record = **next;
        visit({record.origin, tid, record.kind, Outcome::undecided,
               record.payload.subspan(kTidBytes)});
    }
    return {};
}

}  // namespace cinnabar::node
