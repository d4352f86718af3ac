// Fuzzes the records that a node keeps in its stream. Each record must decode to a value that
// encodes to the same bytes, or not decode at all. The records are also appended to a node's pool,
// which must then open or be refused with an error.
#include "node/log/records.hpp"

#include <algorithm>
#include <string>
#include <vector>

#include "cinnabar/node.hpp"
#include "node/opening.hpp"
#include "support.hpp"

namespace cinnabar::fuzz {
namespace {

struct Forged {
    bool is_of_service = false;
    uint16_t kind = 0;
    std::string payload;
};

// Half of the inputs consist of well-formed records with few distinct ids, so that they refer to
// each other. Raw bytes would rarely do that.
std::vector<std::byte> draw_well_formed(FuzzedDataProvider& input, uint16_t kind) {
    const auto small = [&] { return input.ConsumeIntegralInRange<uint32_t>(0, 3); };
    const auto life = [&] { return NodeLife{{small()}, small()}; };
    const auto outcome = [&] { return static_cast<Outcome>(small() % 3); };
    const auto lsn = [&] { return Lsn{uint64_t{64} * input.ConsumeIntegral<uint8_t>()}; };
    const Tid tid{life(), small()};
    const auto encoded = [](const commit::Record& record) { return node::encode(record); };
    switch (kind) {
        case node::kPrepared:
            return encoded(commit::Prepared{tid,
                                            life(),
                                            {life(), 1, static_cast<Vote>(small())},
                                            {{static_cast<uint16_t>(small())}}});
        case node::kDecided:
            return encoded(commit::Decided{tid, outcome(),
                                           std::vector<commit::Debt>(small(), {life(), true})});
        case node::kResolved: return encoded(commit::Resolved{tid, life(), life(), outcome()});
        case node::kWrittenOff:
            return encoded(commit::WrittenOff{{life(), commit::kOfNoTransaction | small()}});
        case node::kBreadcrumb:
            return node::encode(node::Lasting{tid, BreadcrumbKind::user, "kind", "name"});
        case node::kAddress: return node::encode(node::Address{life().node, "via:2/3"});
        case node::kDropped: return node::encode(node::Dropped{lsn()});
        case node::kReason: return node::encode(node::GivenReason{tid, "reason"});
        case node::kCheckpoint:
            return node::encode(node::Checkpoint{
                lsn(), std::vector<node::Checkpoint::Open>(small(), {tid, lsn()})});
        default: return encoded(commit::Forgotten{tid});  // It is a Tid and nothing else.
    }
}

Forged draw(FuzzedDataProvider& input, bool is_well_formed) {
    Forged record;
    record.kind = input.ConsumeIntegralInRange<uint16_t>(0, node::kReason + 1);
    if (record.kind > node::kReason) record.kind = node::kCheckpoint;
    record.is_of_service = record.kind == 0 || record.kind == node::kCheckpoint;
    if (!is_well_formed)
        record.payload = input.ConsumeRandomLengthString(300);
    else
        for (const std::byte byte : draw_well_formed(input, record.kind))
            record.payload.push_back(static_cast<char>(byte));
    return record;
}

void check_round_trip(const Forged& record) {
    const Bytes bytes = bytes_of(record.payload);
    const auto check = [&](const auto& decoded) {
        CNB_CHECK(!decoded || std::ranges::equal(node::encode(*decoded), bytes));
    };
    check(node::decode(record.kind, bytes));
    check(node::decode_lasting(bytes));
    check(node::decode_address(bytes));
    check(node::decode_dropped(bytes));
    check(node::decode_registration(bytes));
    check(node::decode_reason(bytes));
    if (const auto checkpoint = node::decode_checkpoint(bytes))
        CNB_CHECK(std::ranges::equal(node::encode(*checkpoint),
                                     bytes.first(bytes.size() - checkpoint->state.size())));
}

class Replayer final : public Service {
  public:
    Replayer() : Service("replayer", ServiceClass::two_phase, Keeps::records) {}

  private:
    Result<void> recover(Replay& replay) override {
        for (;;) {
            const auto next = replay.next();
            if (!next) return fail(next.error());
            if (!*next) return {};
        }
    }
    void end(const Tid& tid, Ending /*how*/) override {
        (void)read_back(tid, [](const Written&) {});
    }
};

// Opens the node, and ends all its transactions as an operator would.
void operate(Log log) {
    Replayer replayer;
    const auto node = node::open_manager(std::move(log), {.services = {&replayer}});
    if (!node) return;
    for (const TransactionStatus& status : (*node)->operations().transactions()) {
        (void)(*node)->operations().resolve(status.tid, Outcome::aborted, "reason");
        (void)(*node)->operations().forget(status.tid);
    }
}

std::string make_node_pool() {
    const std::filesystem::path path = scratch("seed");
    must(Log::create(path, {.pool_bytes = 8 << 20, .segment_bytes = 256 << 10}));
    operate(must(Log::open(path, emulated())));
    return read_file(path);
}

void recover(const std::vector<Forged>& records) {
    static const std::string seed = make_node_pool();
    const std::filesystem::path path = scratch("pool");
    write_file(path, seed);
    Log log = must(Log::open(path, emulated()));
    {
        Stream stream = must(log.stream(node::kStream));
        const std::vector<ServiceInfo> services = log.services();
        for (const Forged& record : records)
            (void)stream.append(bytes_of(record.payload),
                                {.service = services.at(record.is_of_service ? 1 : 0).service,
                                 .kind = record.kind});
    }
    operate(std::move(log));
}

void run(FuzzedDataProvider& input) {
    const bool is_well_formed = input.ConsumeBool();
    std::vector<Forged> records;
    while (input.remaining_bytes() > 0) records.push_back(draw(input, is_well_formed));
    for (const Forged& record : records) check_round_trip(record);
    // Opening a pool takes as long as hundreds of inputs. A replayed input is the first.
    static uint64_t inputs = 0;
    if (inputs++ % 32 != 0) return;
    // A breadcrumb may name a file or a process, which recovery would remove or kill.
    std::erase_if(records, [](const Forged& record) {
        const auto lasting = node::decode_lasting(bytes_of(record.payload));
        return lasting && (lasting->kind != BreadcrumbKind::user || lasting->reclaimer != "kind");
    });
    recover(records);
}

}  // namespace
}  // namespace cinnabar::fuzz

// NOLINTNEXTLINE(readability-identifier-naming): libFuzzer prescribes the name.
extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
    FuzzedDataProvider input(data, size);
    cinnabar::fuzz::run(input);
    return 0;
}
