// `cinnabar bench commit --processes`: what transactions cost between processes.
//
// Each server is a process with a pool and a recoverable participant, on loopback. This process
// coordinates. Messages and forces are counted at all nodes. Files, processes and keys in etcd are
// gone at return.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "harness/run.hpp"

namespace cinnabar::bench {

inline constexpr uint32_t kClientsMax = 256;

// One transaction at a time, in turns with empty calls. Then what carrying a transaction adds to a
// call, and how long a failure blocks others. The link is "grpc", "tcp" or "ucx".
Report measure_nodes(Run& run, const Options& options, const std::string& link);

// Clients are threads, which call the servers one after the other, commit, and begin again. One
// client is always measured too. With the endpoint of an etcd, each row is repeated with decisions
// there. It also measures the inputs of `cinnabar simulate scale`.
Report measure_load(Run& run, const Options& options, const std::vector<uint32_t>& clients,
                    const std::string& etcd, const std::string& link);

// The links "tcp" and "ucx" in turns with gRPC, with and without TLS. Further rows compare a
// transfer (transfer/rows.hpp) with its floor.
Report measure_links(Run& run, const Options& options, const std::vector<std::string>& links);

// The benchmarks start this program again with the verb. main() must then pass on the words after
// it.
inline constexpr std::string_view kActorVerb = "bench-actor";
int actor_main(std::vector<std::string> words);

}  // namespace cinnabar::bench
