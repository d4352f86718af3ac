// Fuzzes the reader of packets that the direct link and relayed sessions share. The first byte of
// the input chooses the length of the pieces in which the rest arrives, which must make no
// difference.
#include <string>
#include <string_view>

#include "base/check.hpp"
#include "ipc/link/packet_stream.hpp"

namespace cinnabar::fuzz {
namespace {

// Returns the packets as they are written anew, or nothing after an error.
std::optional<std::string> read_in_pieces(std::string_view bytes, size_t piece_bytes) {
    ipc::PacketStream reader({.side = ipc::Side::answers, .first_bytes_max = 64}), writer({});
    std::string answer, written;
    for (size_t at = 0; at < bytes.size(); at += piece_bytes) {
        const auto packets = reader.take(bytes.substr(at, piece_bytes), answer);
        if (!packets) return {};
        for (const std::string_view packet : *packets) writer.put(packet, {}, written);
    }
    CNB_CHECK(answer.empty());
    return written;
}

}  // namespace
}  // namespace cinnabar::fuzz

// NOLINTNEXTLINE(readability-identifier-naming): libFuzzer prescribes the name.
extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
    using cinnabar::fuzz::read_in_pieces;
    if (size < 2) return 0;
    const std::string_view bytes(reinterpret_cast<const char*>(data + 1), size - 1);
    CNB_CHECK(read_in_pieces(bytes, data[0] + size_t{1}) == read_in_pieces(bytes, size));
    return 0;
}
