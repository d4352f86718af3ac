#include "pool/file/device.hpp"

#include "format/codec.hpp"
#include "medium/persist.hpp"
#include "pool/pmemobj/metadata.hpp"

namespace cinnabar::pool {

Result<Device> Device::open(const std::filesystem::path& path) {
    auto lock = PoolLock::acquire(path, PoolLock::Access::write, {});
    if (!lock) return fail(std::move(lock.error()));
    const os::File file = (*lock)->file();
    auto mapping = os::Mapping::map(file, os::Mapping::Access::write_dax, file.size());
    if (!mapping) return fail(std::move(mapping.error()));
    return Device(std::move(*lock), std::move(*mapping));
}

std::span<std::byte> Device::next_data(uint64_t offset) const {
    constexpr uint64_t kPieceBytes = uint64_t{2} << 20;
    for (uint64_t at = offset; at < mapping_->bytes(); at += kPieceBytes) {
        const std::span piece(base() + at, std::min(kPieceBytes, mapping_->bytes() - at));
        if (!format::all_zero(piece.data(), piece.size())) return piece;
    }
    return {};
}

Result<void> Device::check_empty() const {
    if (next_data(0).empty()) return {};
    return fail(Errc::already_exists,
                "the DAX device " + quoted(lock_->file().path()) + " holds " +
                    (has_layout_name(lock_->file()).value_or(false) ? "a cinnabar pool" : "data") +
                    "; to destroy that, add --overwrite (overwrite_device in a program)");
}

void Device::erase() const {
    for (auto piece = next_data(0); !piece.empty();
         piece = next_data(static_cast<uint64_t>(piece.data() - base()) + piece.size()))
        medium::zero_and_persist(piece);
}

}  // namespace cinnabar::pool
