#include "pool/pmemobj/device_checks.hpp"

#include <libpmemobj.h>

#include <cstring>

#include "pool/pmemobj/checksum.hpp"
#include "pool/pmemobj/loaded_library.hpp"
#include "pool/pool.hpp"

namespace cinnabar::pool {

namespace {

constexpr uint64_t kCompatibleOffset = offsetof(PmemobjHeader, features);
constexpr uint64_t kIncompatibleOffset = kCompatibleOffset + sizeof(uint32_t);

PmemobjHeader fields_of(Bytes header) {
    PmemobjHeader fields = {};
    std::memcpy(&fields, header.data(), sizeof fields);
    return fields;
}

}  // namespace

// PMDK 1.12 without ndctl gives the error number, and PMDK 2.1 only the words.
bool is_about_device_checks(const PoolRefused& refusal) {
    const std::string_view words = refusal.what();
    return refusal.number() == ENOTSUP || words.find("is not supported") != words.npos ||
           words.find("unknown incompat features") != words.npos;
}

bool has_device_checks(Bytes header) {
    return tracks_shutdowns(header) || (fields_of(header).features[0] & kChecksBadBlocks) != 0;
}

bool tracks_shutdowns(Bytes header) {
    return (fields_of(header).features[1] & kHasShutdownState) != 0;
}

void hide_device_checks(std::span<std::byte> header) {
    constexpr uint64_t kSpare = offsetof(PmemobjHeader, poolset_id);
    const auto features = fields_of(header).features;
    add_under_checksum(header, kCompatibleOffset, -(features[0] & kChecksBadBlocks), kSpare);
    add_under_checksum(header, kIncompatibleOffset, -(features[1] & kHasShutdownState), kSpare);
}

// A shutdown state of zeros is valid, and the first open fills it.
Result<void> add_default_device_checks(const os::File& file) {
    int tracks = 1;
    pmemobj_ctl_get(nullptr, "sds.at_create", &tracks);
    // Before PMDK 2.1, that setting leaves the check for bad blocks on.
    if (tracks == 0 && (!kLoadedLibrary.has_ndctl || kLoadedLibrary.get_log_threshold != nullptr))
        return {};
    std::array<std::byte, kDescriptorOffset> header = {};
    if (auto count = file.read(0, header); !count) return fail(std::move(count.error()));
    PmemobjHeader fields = fields_of(header);
    fields.features[0] |= kChecksBadBlocks;
    if (tracks != 0) fields.features[1] |= kHasShutdownState;
    std::memcpy(header.data(), &fields, sizeof fields);
    put_checksum(header, kSummedBytes);
    return file.write(0, header);
}

// libpmemobj starts anew when the state's checksum does not verify.
bool was_left_open_elsewhere(Bytes header) {
    const Bytes state =
        header.subspan(kShutdownStateRange.offset_bytes, kShutdownStateRange.length_bytes);
    return tracks_shutdowns(header) && header[kOpenFlagOffset] != std::byte{0} &&
           has_valid_checksum(state, state.size()) &&
           !std::ranges::equal(state, shutdown_state_without_count(true));
}

ShutdownState shutdown_state_without_count(bool is_open) {
    ShutdownState state = {};
    state[kOpenFlagOffset - kShutdownStateRange.offset_bytes] = static_cast<std::byte>(is_open);
    put_checksum(state, state.size());
    return state;
}

Error unsafe_shutdown_error(const std::filesystem::path& path) {
    return fail(Errc::unsafe_shutdown,
                quoted(path) + " " + kUnsafeShutdown +
                    "; inspect it with cinnabar check, and then restore it from a backup or "
                    "accept the risk with cinnabar accept-shutdown")
        .value();
}

}  // namespace cinnabar::pool
