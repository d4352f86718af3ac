#include "transfer/rows.hpp"

#include <poll.h>
#include <sys/prctl.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <vector>

#include "os/file.hpp"

namespace cinnabar::transfer_bench {

namespace {

// A contender, and the times of its rounds.
struct Entry {
    void run_round(const Shape& shape) {
        const auto began = std::chrono::steady_clock::now();
        contender->run(transfers);
        const std::chrono::duration<double, std::micro> took =
            std::chrono::steady_clock::now() - began;
        us.push_back(took.count() / (transfers * shape.clients));
    }

    std::unique_ptr<Contender> contender = {};
    uint32_t transfers = 0;  // Each client makes so many in a round.
    std::vector<double> us = {};
};

uint32_t transfers_of_client(const Shape& shape, uint32_t divisor) {
    const uint32_t all =
        shape.clients == 1 ? (shape.is_on_disk ? 400 : 10'000) : (shape.is_on_disk ? 6400 : 25'600);
    return std::max(all / divisor / shape.clients, 2U);
}

// It runs long enough for checkpoints to have their share.
void count(const Entry& nodes, Row& row) {
    const uint32_t transfers = 8 * nodes.transfers;
    const Counts before = nodes.contender->counts();
    nodes.contender->run(transfers);
    const Counts after = nodes.contender->counts();
    const auto each = [&](uint64_t Counts::*count) {
        return static_cast<double>(after.*count - before.*count) / (transfers * row.shape.clients);
    };
    row.allocations = each(&Counts::allocations);
    row.mutexes = each(&Counts::mutexes);
    row.context_switches = each(&Counts::context_switches);
}

// The first round warms up, and writes each key once unless that would take long.
Row measure_here(const Shape& shape, const std::filesystem::path& folder, const Method& method) {
    constexpr uint32_t kQuickDivisor = 40, kGrpcDivisor = 10;
    const auto own = [&](const char* name) {
        std::filesystem::create_directories(folder / name);
        return folder / name;
    };
    const uint32_t divisor = method.is_quick ? kQuickDivisor : 1;
    const uint32_t transfers = transfers_of_client(shape, divisor);
    Shape plain_text = shape, over_grpc = shape;
    plain_text.has_tls = false;
    over_grpc.link = Link::grpc;
    Entry floor{make_floor(shape, own("floor")), transfers}, plain, grpc;
    Entry nodes{make_nodes(shape, own("nodes"), method.counter), transfers};
    if (shape.has_tls) plain = {make_nodes(plain_text, own("plain")), transfers};
    if (method.with_grpc)
        grpc = {make_nodes(over_grpc, own("grpc")),
                transfers_of_client(shape, divisor * kGrpcDivisor)};
    std::vector<Entry*> entries = {&floor, &nodes, &plain, &grpc};
    std::erase_if(entries, [](const Entry* entry) { return !entry->contender; });
    for (const Entry* const entry : entries) {
        const bool is_slow = shape.is_on_disk || method.is_quick || entry == &grpc;
        entry->contender->connect();
        entry->contender->run(is_slow ? entry->transfers : std::max(transfers, kKeysPerClient));
    }
    for (uint32_t round = 0; round < method.rounds; ++round)
        for (Entry* const entry : entries) entry->run_round(shape);
    Row row{.shape = shape,
            .us = bench::quartiles(nodes.us),
            .floor_us = bench::quartiles(floor.us),
            .grpc_us = bench::quartiles(grpc.us),
            .ratio_to_floor = bench::ratio_quartiles(nodes.us, floor.us),
            .ratio_to_plain_text = bench::ratio_quartiles(nodes.us, plain.us),
            .ratio_to_grpc = bench::ratio_quartiles(grpc.us, nodes.us)};
    if (method.counter != nullptr) count(nodes, row);
    return row;
}

}  // namespace

const char* name_of(Link link) {
    return std::array{"ucx", "tcp", "grpc"}.at(static_cast<size_t>(link));
}

Result<std::unique_ptr<os::ChildProcess>> start_child(const std::function<void()>& body) {
    return os::ChildProcess::fork([&, parent = ::getpid()] {
        ::prctl(PR_SET_PDEATHSIG, SIGKILL);
        if (::getppid() == parent) body();
    });
}

// Each row has a process of its own, because it forks before it starts threads.
Result<Row> measure(const Shape& shape, const std::filesystem::path& folder, const Method& method) {
    std::array<int, 2> ends = {};
    if (::pipe(ends.data()) != 0) return fail(os::system_error(errno, "create a pipe"));
    const os::Descriptor results(ends[0]);
    const auto child = start_child([&] {
        const Row row = measure_here(shape, folder, method);
        std::ignore = ::write(ends[1], &row, sizeof row);
    });
    ::close(ends[1]);
    if (!child) return fail(child.error());
    constexpr int kPollMilliseconds = 100;
    for (pollfd wanted{results.get(), POLLIN, 0}; ::poll(&wanted, 1, kPollMilliseconds) != 1;)
        if (auto wished = method.go_on(); !wished) return fail(std::move(wished.error()));
    Row row;
    if (::read(results.get(), &row, sizeof row) != sizeof row)
        return fail(Errc::failed, "a process of the benchmark exited unexpectedly");
    return row;
}

}  // namespace cinnabar::transfer_bench
