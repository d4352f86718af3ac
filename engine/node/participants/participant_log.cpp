#include "node/participants/participant_log.hpp"

#include <algorithm>
#include <mutex>
#include <utility>
#include <vector>

#include "base/check.hpp"
#include "base/memory_shortage.hpp"
#include "node/log/records.hpp"
#include "node/log/relocation.hpp"

namespace cinnabar::node {

namespace {

tl::unexpected<Error> already_answered(const Tid& tid) {
    return fail(Errc::ended, "the prepare request for transaction " + text_of(tid) +
                                 " was already answered: no records can be added to the vote");
}

// The node cannot know which handler such records are for.
Result<void> check_unnoted_writes(Branch& branch, ServiceId service) {
    if (!branch.handlers.has_failed_handler() || branch.participation_of(service).has_noted_write)
        return {};
    return fail(Errc::aborted,
                "a handler of transaction " + text_of(branch.tid) +
                    " has failed, and may have caused these records: have the participant call "
                    "Work::note_write for each change");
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

Result<void> ParticipantLog::check(ServiceId service, uint16_t kind) const {
    if (!participants_.keeps_records(service))
        return fail(Errc::invalid_argument, "service '" + participants_.find(service)->name() +
                                                "' keeps no records: construct it with "
                                                "Keeps::records");
    if (kind >= kKindsEnd)
        return fail(Errc::invalid_argument, "a record's kind must be below 0xFF00");
    return {};
}

Result<Lsn> ParticipantLog::append(const Tid& tid, ServiceId service, Bytes record, uint16_t kind) {
    if (auto valid = check(service, kind); !valid) return fail(std::move(valid.error()));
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
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    {
        std::lock_guard lock(mutex_.of(tid));
        if (!table_.awaits_vote(tid, service, request)) return already_answered(tid);
        Branch& branch = table_.branch(tid);
        if (auto noted = check_unnoted_writes(branch, service); !noted)
            return fail(std::move(noted.error()));
        if (auto done = branch.log_attached(log_); !done) return fail(std::move(done.error()));
        branch.participation_of(service).begin_enlistment(log_);
    }
    auto lsn = append(tid, service, record, kind);
    std::lock_guard lock(mutex_.of(tid));
    // Another thread may have answered the request and ended the transaction.
    Branch* const branch = table_.find_branch(tid);
    if (branch == nullptr) return already_answered(tid);
    Participation& part = branch->participation_of(service);
    part.end_enlistment();
    if (lsn) part.add_record(*lsn, record.size());
    return lsn;
}

// A batch that is longer than a frame would make the stream's other writers wait.
Result<void> ParticipantLog::attach(const Tid& tid, ServiceId service, uint32_t request,
                                    std::span<const Bytes> records, uint16_t kind) {
    constexpr uint64_t kAttachedBytesMax = 16 << 10;
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    if (auto valid = check(service, kind); !valid) return valid;
    uint64_t bytes = copy_bytes(0);
    for (const Bytes record : records) bytes += copy_bytes(record.size());
    {
        std::lock_guard lock(mutex_.of(tid));
        if (!table_.awaits_vote(tid, service, request)) return already_answered(tid);
        Branch& branch = table_.branch(tid);
        if (!records.empty())
            if (auto noted = check_unnoted_writes(branch, service); !noted) return noted;
        bytes += branch.attached.bytes() + branch.attached.size() * copy_bytes(0);
        if (branch.is_short() &&
            bytes <= std::min(kAttachedBytesMax, log_.pool().stream().record_bytes_max())) {
            const TidBytes prefix = encode(tid);
            for (const Bytes record : records) branch.attached.add({service, kind}, prefix, record);
            branch.participation_of(service).has_attached |= !records.empty();
            return {};
        }
    }
    for (const Bytes record : records)
        if (auto lsn = append_before_vote(tid, service, request, record, kind); !lsn)
            return fail(std::move(lsn.error()));
    return {};
}

std::optional<Lsn> ParticipantLog::last_record(const Tid& tid, ServiceId service) {
    std::lock_guard lock(mutex_.of(tid));
    if (const Branch* branch = table_.find_branch(tid))
        for (const Participation& part : branch->participations)
            if (part.service == service && !part.records.empty())
                return std::ranges::max(part.records);
    return {};
}

Result<void> ParticipantLog::read_back(const Tid& tid, ServiceId service,
                                       const std::function<void(const Written&)>& visit) {
    std::vector<Lsn> origins;
    {
        std::lock_guard lock(mutex_.of(tid));
        if (Branch* branch = table_.find_branch(tid))
            for (const Participation& part : branch->participations)
                if (part.service == service)
                    origins.assign(part.records.begin(), part.records.end());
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
