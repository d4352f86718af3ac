// What differs between the programs with and without gRPC. Each links either with_grpc.cpp or
// without_grpc.cpp, and shares all other objects.
#pragma once

#include <cstdint>
#include <string_view>

namespace cinnabar::tool {

bool has_grpc();

// These complete an error whose subject is a key, an option or an address.
inline constexpr std::string_view kNeedsGrpc =
    "needs gRPC, which this program was built without (-DCINNABAR_WITH_GRPC=ON adds it)";
inline constexpr std::string_view kUseDirectLink = "; use tcp://HOST:PORT or ipc://PATH";

// Sends gRPC's log to the journal. Call it once, before gRPC starts.
void capture_grpc_log();
// The node never sees a peer whose TLS handshake with gRPC fails, so this counts lines of that log.
uint64_t failed_grpc_handshakes();

}  // namespace cinnabar::tool
