// What services ask of the manager: to take part, to write records, to read them back.
#include <algorithm>
#include <functional>
#include <utility>

#include "base/check.hpp"
#include "node/manager.hpp"
#include "node/records.hpp"

namespace cinnabar::node {

namespace {

Error ended_question(const Tid& tid) {
    return {Errc::ended,
            "the question about transaction " + text_of(tid) +
                " was answered: nothing can be added to the vote",
            std::nullopt, std::nullopt};
}

}  // namespace

Participation& Manager::part_of(const Tid& tid, ServiceId service) {
    auto& parts = branches_.at(tid).participations;
    const auto found = std::ranges::find(parts, service, &Participation::service);
    if (found != parts.end()) return *found;
    return parts.emplace_back(Participation{.service = service});
}

// What it writes is known when it is through: until then it keeps the log from here on.
void Manager::start_work(Participation& part) const {
    if (part.working++ == 0 && stream_) part.from = stream_->appended();
}
void Manager::end_work(Participation& part, std::span<const Lsn> records, uint64_t bytes) {
    --part.working;
    part.bytes += bytes;
    part.records.insert(part.records.end(), records.begin(), records.end());
}

Result<Work> Manager::enter(const Service& service, const Tid& tid) {
    Duties duties;
    std::lock_guard lock(mutex_);
    const auto refusal = step(commit::Enter{tid, service.id_, service.role_}, duties).refusal;
    leave_to_others(std::move(duties));
    if (!refusal) {
        start_work(part_of(tid, service.id_));
        return Work(*this, tid, service.id_);
    }
    return fail(refusal_of(tid, *refusal));
}

Result<void> Manager::on_end(const Tid& tid, ServiceClass when, std::string what,
                             std::function<void(Ending)> handler) {
    return trail_.leave(tid, when, BreadcrumbKind::user, std::move(what), std::move(handler))
        .map([](const Breadcrumb&) {});
}

// A service may end its Work under locks that it takes in end() as well.
void Manager::leave(const Tid& tid, ServiceId service, std::span<const Lsn> records,
                    uint64_t bytes) {
    Duties duties;
    std::lock_guard lock(mutex_);
    end_work(part_of(tid, service), records, bytes);
    step(commit::Leave{tid, service}, duties);
    leave_to_others(std::move(duties));
}

void Manager::doom(const Tid& tid) {
    Duties duties;
    std::lock_guard lock(mutex_);
    step(commit::RequestAbort{tid, false}, duties);
    leave_to_others(std::move(duties));
}

Result<Lsn> Manager::append(const Tid& tid, ServiceId service, Bytes record, uint16_t kind) {
    const Service& writer = *service_at(service);
    if (writer.keeps_ == Keeps::nothing)
        return fail(Errc::invalid_argument, "service '" + writer.name() +
                                                "' keeps no records: construct it with "
                                                "Keeps::records");
    if (kind >= kKindsEnd) return fail(Errc::invalid_argument, "a record's kind is below 0xFF00");
    const TidBytes named = encode(tid);
    const Bytes pieces[] = {named, record};
    auto lsn =
        stream_->append(pieces, {.durability = Durability::lazy, .service = service, .kind = kind});
    if (!lsn && lsn.error().code == Errc::full)
        lsn.error().message += "; a service of a node releases by Service::checkpoint";
    return lsn;
}

Result<Lsn> Manager::append_to_vote(const Tid& tid, ServiceId service, uint32_t question,
                                    Bytes record, uint16_t kind) {
    {
        std::lock_guard lock(mutex_);
        const commit::Transaction* transaction = find(tid);
        if (transaction == nullptr || !transaction->is_asked(service, question))
            return fail(ended_question(tid));
        start_work(part_of(tid, service));
    }
    const auto lsn = append(tid, service, record, kind);
    std::lock_guard lock(mutex_);
    // The question may have been answered, and the transaction be over.
    if (!branches_.contains(tid)) return fail(ended_question(tid));
    Participation& part = part_of(tid, service);
    if (lsn)
        end_work(part, {&*lsn, 1}, copy_bytes(record.size()));
    else
        end_work(part, {}, 0);
    return lsn;
}

void Manager::answer(const commit::VoteGiven& given) {
    Duties duties;
    {
        std::lock_guard lock(mutex_);
        take_vote(given, duties);
    }
    carry_out(std::move(duties));
}

// Another service may release the log under the place where it stood: then it is at a copy.
Result<Reader> Manager::read_at(Lsn origin) const {
    for (;;) {
        const auto lsn = stream_->locate(origin);
        if (!lsn) return fail(lsn.error());
        auto reader = stream_->read(*lsn, Frontier::published);
        if (reader || reader.error().code != Errc::below_low_water) return reader;
    }
}

Result<void> Manager::read_back(const Service& service, const Tid& tid,
                                const std::function<void(const Written&)>& look) {
    std::vector<Lsn> records;
    {
        std::lock_guard lock(mutex_);
        if (branches_.contains(tid)) records = part_of(tid, service.id_).records;
    }
    if (records.empty()) return {};
    std::ranges::sort(records, std::greater{});
    // A record can be read when all before it are written, by other threads too.
    if (stream_->published() <= records.front())
        if (auto done = stream_->force(records.front()); !done) return done;
    for (const Lsn origin : records) {
        auto reader = read_at(origin);
        if (!reader) return fail(std::move(reader.error()));
        auto record = reader->next();
        if (!record) return fail(std::move(record.error()));
        CNB_CHECK(record->has_value(), {"lsn", origin.value});
        const Record& found = **record;
        look({found.origin, tid, found.kind, Outcome::undecided, found.payload.subspan(kTidBytes)});
    }
    return {};
}

}  // namespace cinnabar::node
