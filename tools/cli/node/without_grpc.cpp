// grpc_support.hpp for the program without gRPC, and refusals in place of what needs gRPC.
#include "base/escape.hpp"
#include "grpc_support.hpp"
#include "ipc/grpc/operator.hpp"
#include "nodes/nodes_bench.hpp"

namespace cinnabar {

bool tool::has_grpc() {
    return false;
}

void tool::capture_grpc_log() {}

uint64_t tool::failed_grpc_handshakes() {
    return 0;
}

Result<std::string> ipc::send_grpc_order(const std::string& address, const std::string& /*name*/,
                                         const Trust& /*trust*/, const Order& /*order*/,
                                         std::chrono::milliseconds /*time*/) {
    return fail(Errc::invalid_argument, ("the address " + in_quotes(address) + " ")
                                            .append(tool::kNeedsGrpc)
                                            .append(tool::kUseDirectLink));
}

bench::Report bench::measure_nodes(Run& /*run*/, const Options& /*options*/,
                                   const std::string& /*link*/) {
    throw_error(Errc::invalid_argument, std::string("--processes ").append(tool::kNeedsGrpc));
}

bench::Report bench::measure_load(Run& run, const Options& options,
                                  const std::vector<uint32_t>& /*clients*/,
                                  const std::string& /*etcd*/, const std::string& link) {
    return measure_nodes(run, options, link);
}

bench::Report bench::measure_links(Run& run, const Options& options,
                                   const std::vector<std::string>& /*links*/) {
    return measure_nodes(run, options, {});
}

// Only the three benchmarks above start actors.
int bench::actor_main(std::vector<std::string> /*words*/) {  // NOLINT(*-unnecessary-value-param)
    return 1;
}

}  // namespace cinnabar
