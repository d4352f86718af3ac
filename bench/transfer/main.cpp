// cinnabar_transfer_bench [ROW [DISK_FOLDER [ROUNDS]]]: a commit between two nodes against its
// floor. ROW is `all` or a name such as tcp-emulated-1. A row with TLS is compared with plain text
// instead.
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <chrono>
#include <csignal>
#include <cstdio>
#include <vector>

#include "force/statistics.hpp"
#include "transfer/contender.hpp"

namespace cinnabar::transfer_bench {

Child::Child(const std::function<void()>& body) : process_(::fork()) {
    if (process_ < 0) value_or_exit(Result<void>(fail(Errc::no_resource, "cannot fork")));
    if (process_ != 0) return;
    ::prctl(PR_SET_PDEATHSIG, SIGKILL);
    body();
    ::_exit(0);
}

Child::~Child() {
    ::kill(process_, SIGKILL);
    ::waitpid(process_, nullptr, 0);
}

namespace {

constexpr std::array<Shape, 7> kRows = {{{Link::shared_memory, false, 1},
                                         {Link::tcp, false, 1},
                                         {Link::tcp, true, 1},
                                         {Link::tcp, false, 16},
                                         {Link::tcp, false, 64},
                                         {Link::tcp, true, 64},
                                         {Link::tls, false, 16}}};

std::string name_of(const Shape& shape) {
    constexpr std::array kLinks = {"shm-", "tcp-", "tls-"};
    return kLinks.at(static_cast<size_t>(shape.link)) +
           std::string(shape.is_on_disk ? "disk-" : "emulated-") + std::to_string(shape.clients);
}

double us_per_transfer(Contender& contender, const Shape& shape, uint32_t transfers) {
    const auto began = std::chrono::steady_clock::now();
    contender.run(transfers);
    const std::chrono::duration<double, std::micro> took = std::chrono::steady_clock::now() - began;
    return took.count() / (transfers * shape.clients);
}

// The first round warms up, and writes each key once unless that would take long.
void measure(const Shape& shape, const std::filesystem::path& folder, int rounds) {
    std::filesystem::create_directories(folder / "nodes");
    std::filesystem::create_directories(folder / "reference");
    const auto reference =
        shape.link == Link::tls
            ? make_nodes({Link::tcp, shape.is_on_disk, shape.clients}, folder / "reference")
            : make_floor(shape, folder / "reference");
    const auto nodes = make_nodes(shape, folder / "nodes");
    const uint32_t transfers = shape.clients == 1
                                   ? (shape.is_on_disk ? 400 : 10'000)
                                   : (shape.is_on_disk ? 6400 : 25'600) / shape.clients;
    std::vector<double> us, reference_us;
    for (Contender* const contender : {reference.get(), nodes.get()}) {
        contender->connect();
        contender->run(shape.is_on_disk ? transfers : std::max(transfers, kKeysPerClient));
    }
    for (int round = 0; round < rounds; ++round) {
        reference_us.push_back(us_per_transfer(*reference, shape, transfers));
        us.push_back(us_per_transfer(*nodes, shape, transfers));
    }
    const Counts before = nodes->counts();
    nodes->run(transfers);
    const Counts after = nodes->counts();
    const auto each = [&](uint64_t Counts::*count) {
        return static_cast<double>(after.*count - before.*count) / (transfers * shape.clients);
    };
    std::printf("%-16s %8.2f %9.2f %7.2f %11.1f %7.1f %8.1f\n", name_of(shape).c_str(),
                bench::quartiles(us).median, bench::quartiles(reference_us).median,
                bench::ratio_quartiles(us, reference_us).median, each(&Counts::allocations),
                each(&Counts::mutexes), each(&Counts::context_switches));
    std::fflush(stdout);
}

// Each row has a process of its own, because it forks before it starts threads.
int measure_rows(std::string_view chosen, const std::filesystem::path& disk, int rounds) {
    std::printf("row                    us  floor us   ratio allocations mutexes switches\n");
    std::fflush(stdout);
    int measured = 0, failed = 0;
    for (const Shape& shape : kRows) {
        if (chosen != "all" && chosen != name_of(shape)) continue;
        const auto folder = (shape.is_on_disk ? disk : "/dev/shm") /
                            ("cinnabar-transfer-bench." + std::to_string(::getpid()));
        if (::fork() == 0) {
            measure(shape, folder, rounds);
            ::_exit(0);
        }
        int status = 0;
        ::wait(&status);
        ++(status == 0 ? measured : failed);
        std::filesystem::remove_all(folder);
    }
    if (measured + failed == 0)
        std::fputs("no such row: give `all` or a name such as tcp-emulated-1\n", stderr);
    return measured > 0 && failed == 0 ? 0 : 1;
}

}  // namespace
}  // namespace cinnabar::transfer_bench

int main(int argc, char** argv) {  // NOLINT(bugprone-exception-escape)
    constexpr int kRounds = 9;
    return cinnabar::transfer_bench::measure_rows(argc > 1 ? argv[1] : "all",
                                                  argc > 2 ? argv[2] : "/var/tmp",
                                                  argc > 3 ? std::stoi(argv[3]) : kRounds);
}
