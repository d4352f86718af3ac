// Three libraft members on loopback commit entries of 256 B, one at a time and without snapshots.
// On a disk, cinnabar is compared with libraft's own store. On emulated persistent memory, it is
// compared with no store at all. The processor time is that of all three processes.
//
// Usage: cinnabar_libraft_bench [DISK_DIRECTORY [MEMORY_DIRECTORY]] [--json]
#include <netinet/in.h>
#include <sys/socket.h>

#include <deque>
#include <fstream>
#include <iterator>
#include <sstream>
#include <thread>

#include "harness/place.hpp"
#include "harness/program.hpp"
#include "os/child_process.hpp"
#include "os/file.hpp"

namespace cinnabar::bench {

namespace {

constexpr unsigned kMembers = 3;
constexpr uint64_t kPoolBytes = uint64_t{64} << 20;

void check_call(bool has_worked, const char* action) {
    if (!has_worked) value_of(Result<void>(fail(os::system_error(errno, action))));
}

// It includes the kernel's threads, which do a part of the work of libraft's own store, and all
// other programs. It advances in steps of 10 ms.
double machine_cpu_ns() {
    std::ifstream file("/proc/stat");
    std::string name;
    double user = 0, nice = 0, system = 0, idle = 0, waiting = 0, interrupts = 0, deferred = 0;
    file >> name >> user >> nice >> system >> idle >> waiting >> interrupts >> deferred;
    return (user + nice + system + interrupts + deferred) * 1e9 /
           static_cast<double>(::sysconf(_SC_CLK_TCK));
}

// A bound socket keeps the port from other programs. The member can still listen on it.
struct Port {
    Port() {
        const int yes = 1;
        sockaddr_in place = {};
        place.sin_family = AF_INET;
        place.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
        auto* const name = reinterpret_cast<sockaddr*>(&place);
        socklen_t length = sizeof place;
        check_call(::setsockopt(socket.get(), SOL_SOCKET, SO_REUSEADDR, &yes, sizeof yes) == 0 &&
                       ::bind(socket.get(), name, length) == 0 &&
                       ::getsockname(socket.get(), name, &length) == 0,
                   "reserve a port");
        address = "127.0.0.1:" + std::to_string(ntohs(place.sin_port));
    }

    os::Descriptor socket{::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0)};
    std::string address;
};

// A process of member.cpp, which is built beside this program.
class Member {
  public:
    explicit Member(std::vector<std::string> words) {
        int ends[2] = {};
        check_call(::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) == 0, "connect");
        socket_ = os::Descriptor(ends[0]);
        const os::Descriptor other_end(ends[1]);
        const timeval patience = {60, 0};
        ::setsockopt(ends[0], SOL_SOCKET, SO_RCVTIMEO, &patience, sizeof patience);
        const auto program =
            std::filesystem::read_symlink("/proc/self/exe").replace_filename("libraft_member");
        words.insert(words.begin(), program);
        process_ = value_of(os::ChildProcess::start(
            {program, words, {}, {{ends[1], STDIN_FILENO}, {ends[1], STDOUT_FILENO}}}));
    }

    // Returns the numbers of the answer.
    std::vector<double> ask(std::string request) const {
        request += '\n';
        check_call(::send(socket_.get(), request.data(), request.size(), MSG_NOSIGNAL) > 0,
                   "ask a member");
        std::string answer;
        for (char buffer[256]; !answer.ends_with('\n');) {
            errno = ECONNRESET;
            const ssize_t count = ::recv(socket_.get(), buffer, sizeof buffer, 0);
            throw_if_stopped();
            check_call(count > 0, "read a member's answer");
            answer.append(buffer, static_cast<size_t>(count));
        }
        std::istringstream words(answer.substr(answer.find(' ')));
        return {std::istream_iterator<double>(words), {}};
    }

  private:
    os::Descriptor socket_{-1};
    std::unique_ptr<os::ChildProcess> process_;
};

// Only the first member stands for election.
class Cluster {
  public:
    Cluster(const Scratch& scratch, const std::string& store, bool emulates) {
        std::string servers = "servers=";
        for (unsigned i = 0; i < kMembers; ++i)
            servers += std::to_string(i + 1) + "=" + ports_.at(i).address + ",";
        for (unsigned i = kMembers; i > 0; --i) {
            const std::string folder = scratch / (store + std::to_string(i));
            check_call(::mkdir(folder.c_str(), 0700) == 0, "create a member's folder");
            members_.emplace_front(std::vector<std::string>{
                "id=" + std::to_string(i), "folder=" + folder,
                "address=" + ports_.at(i - 1).address, "store=" + store, servers,
                emulates ? "emulate=1" : "emulate=0", "keeps_lead=1", "quiet=1", "heartbeat_ms=100",
                i == 1 ? "election_ms=300" : "election_ms=3600000"});
            members_.front().ask("state");
        }
        while (members_.front().ask("state").at(0) == 0)
            std::this_thread::sleep_for(std::chrono::milliseconds(10));
    }

    Sample slice(unsigned entries) const {
        const double before = settled_cpu_ns(), machine_before = machine_cpu_ns();
        const double p50 = members_.front().ask("measure " + std::to_string(entries)).at(0);
        const double cpu = (settled_cpu_ns() - before) / entries;
        return {p50, {{"cpu", cpu}, {"machine", (machine_cpu_ns() - machine_before) / entries}}};
    }

  private:
    // The slower follower may still be writing when the last entry commits.
    double settled_cpu_ns() const {
        constexpr size_t kLastIndex = 3, kLastStored = 4, kCpu = 7;
        const double last = members_.front().ask("state").at(kLastIndex);
        double sum = 0;
        for (const Member& member : members_) {
            std::vector<double> state;
            while ((state = member.ask("state")).at(kLastStored) < last)
                std::this_thread::sleep_for(std::chrono::milliseconds(1));
            sum += state.at(kCpu);
        }
        return sum;
    }

    std::array<Port, kMembers> ports_;
    std::deque<Member> members_;
};

Json compare(Run& run, const Scratch& scratch, const std::string& medium,
             const std::string& baseline, unsigned entries) {
    const Cluster ours(scratch, "cinnabar", medium != "disk"), other(scratch, baseline, false);
    const Samples samples = run.interleave(medium,
                                           {{"cinnabar", [&] { return ours.slice(entries); }},
                                            {baseline, [&] { return other.slice(entries); }}},
                                           {15, true});
    return {{"medium", medium},
            {"baseline", baseline},
            {"p50_ns", median(samples.of("cinnabar"))},
            {"baseline_p50_ns", median(samples.of(baseline))},
            {"p50_ratio", samples.ratio("cinnabar", baseline)},
            {"cpu_ns", median(samples.of("cinnabar", "cpu"))},
            {"baseline_cpu_ns", median(samples.of(baseline, "cpu"))},
            {"cpu_ratio", quartiles(samples.of("cinnabar", "cpu") / samples.of(baseline, "cpu"))},
            {"machine_cpu_ratio",
             quartiles(samples.of("cinnabar", "machine") / samples.of(baseline, "machine"))}};
}

Report measure_libraft(Run& run, const std::vector<std::string>& words) {
    const Scratch disk(usual_disk_directories(words[0]), 2 * kMembers, kPoolBytes);
    const Scratch memory(usual_directories(words[1]), 2 * kMembers, kPoolBytes);
    run.environment().note_emulated_or_disk(disk, true);
    run.environment().note_emulated_or_disk(memory, false);
    run.expect_comparisons(2);
    Json rows = Json::array();
    rows.push_back(compare(run, disk, "disk", "own", 600));
    rows.push_back(compare(run, memory, "emulated", "none", 2000));
    return run.report({{"libraft", CINNABAR_LIBRAFT_VERSION}, {"results", rows}},
                      "libraft " CINNABAR_LIBRAFT_VERSION "\n" +
                          table(rows, {{"medium", "medium"},
                                       {"baseline", "baseline"},
                                       {"p50", "p50_ns", as_duration},
                                       {"to baseline", "p50_ratio", as_spread},
                                       {"processor", "cpu_ns", as_duration},
                                       {"to baseline", "cpu_ratio", as_spread},
                                       {"whole machine", "machine_cpu_ratio", as_spread}}));
}

}  // namespace

}  // namespace cinnabar::bench

int main(int argc, char** argv) {  // NOLINT(bugprone-exception-escape)
    return cinnabar::bench::run_program(argc, argv, {"", ""}, cinnabar::bench::measure_libraft);
}
