// filled_log log|raft POOL RECORDS: writes so many records, or until the pool is full. It then
// prints the port of its metrics, and serves them until its standard input ends.
#include <cstdio>
#include <cstdlib>
#include <string>

#include "cinnabar/metrics.hpp"
#include "cinnabar/raft.hpp"

namespace {

template <class Served>
int serve(const Served& served) {
    const auto server = cinnabar::MetricsServer::open(served, "127.0.0.1:0").value();
    std::printf("%d\n", server->port());
    std::fflush(stdout);
    return std::getchar() == EOF ? 0 : 1;
}

}  // namespace

int main(int argc, char** argv) {  // NOLINT(bugprone-exception-escape)
    using namespace cinnabar;      // NOLINT(google-build-using-namespace)
    if (argc != 4) return 1;
    const uint64_t records = std::strtoull(argv[3], nullptr, 10);
    const std::string data(8000, 'x');
    OpenOptions options;
    options.emulate = Emulate::cache_line;
    Log log = Log::open(argv[2], options).value();
    if (std::string(argv[1]) == "raft") {
        RaftLog raft = RaftLog::open(std::move(log)).value();
        for (uint64_t index = 1; index <= records; ++index)
            if (!raft.write({{RaftChange::append(1, index, 1, data)}})) break;
        return serve(raft);
    }
    Stream stream = log.add_stream("s", Writers::one, Reserve::yes).value();
    for (uint64_t count = 0; count < records; ++count)
        if (!stream.append(std::as_bytes(std::span(data)))) break;
    return serve(log);
}
