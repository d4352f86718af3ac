#include "node/log/records.hpp"

#include <algorithm>
#include <utility>

#include "base/coding.hpp"

namespace cinnabar::node {

namespace {

class FieldWriter {
  public:
    explicit FieldWriter(size_t expected) : bytes_(expected) {}
    // It overwrites the buffer, and keeps its memory.
    explicit FieldWriter(std::vector<std::byte> buffer) : bytes_(std::move(buffer)) {}

    [[gnu::always_inline]] void number(uint64_t value, size_t width) {
        append(fixed_bytes(value, width));
    }
    void life(const NodeLife& life) {
        number(life.node.value, 6);
        number(life.incarnation, 4);
    }
    void text(const std::string& text) {
        number(text.size(), 2);
        for (const char letter : text) number(static_cast<unsigned char>(letter), 1);
    }
    void tid(const Tid& tid) { append(encode(tid)); }
    void edges(const commit::Edges& edges) {
        number(edges.size(), 4);
        for (const commit::Edge& edge : edges) {
            life(edge.node);
            number(edge.calls.runs().size(), 4);
            for (const commit::CallSet::Run& run : edge.calls.runs()) {
                number(run.first, 4);
                number(run.last, 4);
            }
        }
    }

    std::vector<std::byte> take() {
        bytes_.resize(used_);
        return std::move(bytes_);
    }

  private:
    [[gnu::always_inline]] void append(Bytes more) {
        if (used_ + more.size() > bytes_.size()) [[unlikely]]
            grow(more.size());
        std::copy_n(more.data(), more.size(), bytes_.data() + used_);
        used_ += more.size();
    }
    [[gnu::noinline]] void grow(size_t more) { bytes_.resize(2 * (used_ + more) + 64); }

    std::vector<std::byte> bytes_;
    size_t used_ = 0;
};

// Reads zeros beyond the end, and says so in the end.
class FieldReader {
  public:
    explicit FieldReader(Bytes bytes) : in_(as_text(bytes)) {}

    uint64_t number(size_t width) { return in_.fixed(width); }
    NodeLife life() {
        const NodeId node{number(6)};
        return {node, static_cast<uint32_t>(number(4))};
    }
    std::string text() { return std::string(in_.bytes(number(2))); }
    Tid tid() {
        const NodeLife birth = life();
        return {birth, number(6)};
    }
    // A number of things of which each takes so many bytes at least.
    size_t count(size_t width, size_t bytes_each) {
        const uint64_t stated = number(width);
        return in_.require(stated <= in_.rest().size() / bytes_each) ? stated : 0;
    }
    template <class E>
    E choice(E last) {
        const uint64_t value = number(1);
        return in_.require(value <= static_cast<uint64_t>(last)) ? static_cast<E>(value) : E{};
    }
    bool flag() { return choice(true); }
    commit::Edges edges() {
        commit::Edges edges;
        for (size_t left = count(4, 14); left > 0; --left) {
            commit::Edge& edge = edges.emplace_back();
            edge.node = life();
            uint64_t free = 1;  // runs are in order, and do not touch
            for (size_t runs = count(4, 8); runs > 0; --runs) {
                const auto first = static_cast<uint32_t>(number(4));
                const auto last = static_cast<uint32_t>(number(4));
                if (in_.require(first >= free && last >= first)) edge.calls.add({first, last});
                free = uint64_t{last} + 2;
            }
        }
        return edges;
    }

    Bytes rest() const { return std::as_bytes(std::span(in_.rest())); }
    bool is_whole() const { return in_.is_right(); }
    bool is_right() const { return in_.has_read_all(); }

  private:
    ByteReader in_;
};

void write(FieldWriter& out, const commit::Prepared& record) {
    const commit::Report& report = record.report;
    out.tid(record.tid);
    out.life(record.coordinator);
    out.life(report.node);
    out.number(report.serial, 4);
    out.number(static_cast<uint64_t>(report.vote), 1);
    out.number(report.told ? 1 : 0, 1);
    out.edges(report.heard);
    out.edges(report.made);
    out.number(record.services.size(), 2);
    for (const ServiceId service : record.services) out.number(service.value, 2);
}

void write(FieldWriter& out, const commit::Decided& record) {
    out.tid(record.tid);
    out.number(static_cast<uint64_t>(record.outcome), 1);
    out.number(record.owed.size(), 4);
    for (const commit::Debt& debt : record.owed) {
        out.life(debt.node);
        out.number(debt.recoverable ? 1 : 0, 1);
    }
}

void write(FieldWriter& out, const commit::Forgotten& record) {
    out.tid(record.tid);
}

void write(FieldWriter& out, const commit::Resolved& record) {
    out.tid(record.tid);
    out.life(record.coordinator);
    out.life(record.voter);
    out.number(static_cast<uint64_t>(record.outcome), 1);
}

void write(FieldWriter& out, const commit::WrittenOff& record) {
    out.tid(record.tid);
}

void write(FieldWriter& out, const commit::Withdrawn& record) {
    out.tid(record.tid);
}

commit::Prepared read_prepared(FieldReader& in) {
    commit::Prepared record;
    record.tid = in.tid();
    record.coordinator = in.life();
    record.report.node = in.life();
    record.report.serial = static_cast<uint32_t>(in.number(4));
    record.report.vote = in.choice(Vote::abort);
    record.report.told = in.flag();
    record.report.heard = in.edges();
    record.report.made = in.edges();
    for (size_t left = in.count(2, 2); left > 0; --left)
        record.services.push_back({static_cast<uint16_t>(in.number(2))});
    return record;
}

commit::Decided read_decided(FieldReader& in) {
    commit::Decided record;
    record.tid = in.tid();
    record.outcome = in.choice(Outcome::aborted);
    for (size_t left = in.count(4, 11); left > 0; --left) {
        commit::Debt& debt = record.owed.emplace_back();
        debt.node = in.life();
        debt.recoverable = in.flag();
    }
    return record;
}

commit::Resolved read_resolved(FieldReader& in) {
    commit::Resolved record;
    record.tid = in.tid();
    record.coordinator = in.life();
    record.voter = in.life();
    record.outcome = in.choice(Outcome::aborted);
    return record;
}

std::optional<commit::Record> read(FieldReader& in, uint16_t kind) {
    switch (kind) {
        case kPrepared: return read_prepared(in);
        case kDecided: return read_decided(in);
        case kForgotten: return commit::Forgotten{in.tid()};
        case kResolved: return read_resolved(in);
        case kWrittenOff: return commit::WrittenOff{in.tid()};
        case kWithdrawn: return commit::Withdrawn{in.tid()};
        default: return {};
    }
}

}  // namespace

// 48, 32 and 48 bits are two words.
TidBytes encode(const Tid& tid) {
    const uint64_t incarnation = tid.birth.incarnation;
    return std::bit_cast<TidBytes>(std::array<uint64_t, 2>{tid.birth.node.value | incarnation << 48,
                                                           incarnation >> 16 | tid.sequence << 16});
}

Tid decode_tid(Bytes bytes) {
    return FieldReader(bytes).tid();
}

const Tid& tid_of(const commit::Record& record) {
    return std::visit([](const auto& one) -> const Tid& { return one.tid; }, record);
}

Outcome outcome_of(const commit::Record& record) {
    if (const auto* decided = std::get_if<commit::Decided>(&record)) return decided->outcome;
    if (const auto* resolved = std::get_if<commit::Resolved>(&record)) return resolved->outcome;
    return Outcome::undecided;
}

uint16_t kind_of(const commit::Record& record) {
    static_assert(std::variant_size_v<commit::Record> == 6);
    return static_cast<uint16_t>(record.index() + 1);
}

std::vector<std::byte> encode(const commit::Record& record, std::vector<std::byte> buffer) {
    FieldWriter out(std::move(buffer));
    std::visit([&](const auto& one) { write(out, one); }, record);
    return out.take();
}

std::array<std::byte, kTidBytes + 5> encode_commit(const Tid& tid) {
    std::array<std::byte, kTidBytes + 5> bytes = {};
    const TidBytes prefix = encode(tid);
    std::copy(prefix.begin(), prefix.end(), bytes.begin());
    bytes[kTidBytes] = static_cast<std::byte>(Outcome::committed);
    return bytes;
}

std::optional<commit::Record> decode(uint16_t kind, Bytes bytes) {
    FieldReader in(bytes);
    std::optional<commit::Record> record = read(in, kind);
    if (!in.is_right()) return {};
    return record;
}

std::vector<std::byte> encode(const Lasting& lasting) {
    FieldWriter out(kTidBytes + 5 + lasting.reclaimer.size() + lasting.name.size());
    out.tid(lasting.tid);
    out.number(static_cast<uint64_t>(lasting.kind), 1);
    out.text(lasting.reclaimer);
    out.text(lasting.name);
    return out.take();
}
std::optional<Lasting> decode_lasting(Bytes bytes) {
    FieldReader in(bytes);
    Lasting lasting{in.tid(), static_cast<BreadcrumbKind>(in.number(1)), in.text(), in.text()};
    const bool lasts =
        lasting.kind >= BreadcrumbKind::temporary_file && lasting.kind <= BreadcrumbKind::user;
    if (!in.is_right() || !lasts) return {};
    return lasting;
}

std::vector<std::byte> encode(const Address& address) {
    FieldWriter out(8 + address.address.size());
    out.number(address.node.value, 6);
    out.text(address.address);
    return out.take();
}
std::optional<Address> decode_address(Bytes bytes) {
    FieldReader in(bytes);
    Address address{{in.number(6)}, in.text()};
    if (!in.is_right()) return {};
    return address;
}

std::vector<std::byte> encode(const Registration& registration) {
    FieldWriter out(36);
    out.number(registration.register_id, 8);
    out.number(registration.writes, 8);
    out.number(registration.own_writes, 8);
    out.number(registration.pool_token, 8);
    out.number(registration.since, 4);
    return out.take();
}
std::optional<Registration> decode_registration(Bytes bytes) {
    FieldReader in(bytes);
    const Registration registration{in.number(8), in.number(8), in.number(8), in.number(8),
                                    static_cast<uint32_t>(in.number(4))};
    if (!in.is_right()) return {};
    return registration;
}

std::vector<std::byte> encode(const Dropped& dropped) {
    FieldWriter out(8);
    out.number(dropped.note.value, 8);
    return out.take();
}
std::optional<Dropped> decode_dropped(Bytes bytes) {
    FieldReader in(bytes);
    const Dropped dropped{{in.number(8)}};
    if (!in.is_right()) return {};
    return dropped;
}

std::vector<std::byte> encode(const GivenReason& reason) {
    FieldWriter out(kTidBytes + 2 + reason.text.size());
    out.tid(reason.tid);
    out.text(reason.text);
    return out.take();
}
std::optional<GivenReason> decode_reason(Bytes bytes) {
    FieldReader in(bytes);
    GivenReason reason{in.tid(), in.text()};
    if (!in.is_right()) return {};
    return reason;
}

Error not_of_a_node(Lsn lsn, const std::string& what) {
    return {Errc::corrupt,
            "the record at LSN " + std::to_string(lsn.value) + " of stream '" +
                std::string(kStream) + "' " + what + ": it was not written by a node",
            lsn, std::nullopt};
}

std::vector<std::byte> encode(const Checkpoint& checkpoint) {
    FieldWriter out(12 + checkpoint.open.size() * (kTidBytes + 8));
    out.number(checkpoint.rest_from.value, 8);
    out.number(checkpoint.open.size(), 4);
    for (const Checkpoint::Open& one : checkpoint.open) {
        out.tid(one.tid);
        out.number(one.from.value, 8);
    }
    return out.take();
}

std::optional<Checkpoint> decode_checkpoint(Bytes bytes) {
    FieldReader in(bytes);
    Checkpoint checkpoint{.rest_from = {in.number(8)}};
    checkpoint.open.resize(in.count(4, kTidBytes + 8));
    for (Checkpoint::Open& one : checkpoint.open) {
        one.tid = in.tid();
        one.from.value = in.number(8);
    }
    if (!in.is_whole()) return {};
    checkpoint.state = in.rest();
    return checkpoint;
}

std::vector<std::byte> encode(const StateId& id) {
    FieldWriter out(kStateIdBytes);
    out.number(id.point.value, 8);
    out.number(id.incarnation, 4);
    out.number(id.low_water.value, 8);
    return out.take();
}

std::optional<StateId> decode_state_id(Bytes bytes) {
    if (bytes.size() < kStateIdBytes) return {};
    FieldReader in(bytes);
    return StateId{{in.number(8)}, static_cast<uint32_t>(in.number(4)), {in.number(8)}};
}

}  // namespace cinnabar::node
