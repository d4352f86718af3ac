#include "backup/piece_writer.hpp"

#include <zstd.h>

#include "os/durable_file.hpp"

namespace cinnabar::backup {

namespace {

// Larger files need fewer syncs, but one live piece keeps a whole file from being pruned.
constexpr size_t kDataFileBytes = size_t{4} << 20;
// On frames of JSON, the default level 3 takes half as long again, and saves nothing.
constexpr int kCompressionLevel = 1;

}  // namespace

CompressedPiece compress(Piece piece, Bytes content) {
    const size_t bound = ZSTD_compressBound(content.size());
    const auto buffer = std::make_unique_for_overwrite<std::byte[]>(bound);
    const size_t bytes =
        ZSTD_compress(buffer.get(), bound, content.data(), content.size(), kCompressionLevel);
    if (ZSTD_isError(bytes) != 0) throw std::bad_alloc();  // Nothing else can fail.
    piece.bytes = static_cast<uint32_t>(content.size());
    piece.hash = hash_of(content);
    piece.compressed_bytes = static_cast<uint32_t>(bytes);
    return {piece, {buffer.get(), buffer.get() + bytes}};
}

// A crash must not bring the manifest back without its data. So the data stays unless the
// manifest's removal is durable.
PieceWriter::~PieceWriter() {
    if (!manifest_.empty()) {
        const bool is_gone = ::unlink(manifest_.c_str()) == 0
                                 ? os::sync_directory(manifest_.parent_path()).has_value()
                                 : errno == ENOENT;
        if (!is_gone) return;
    }
    for (const std::filesystem::path& path : uncommitted_) ::unlink(path.c_str());
}

Piece PieceWriter::add(const CompressedPiece& compressed) {
    Piece piece = compressed.piece;
    piece.file = next_;
    piece.offset = static_cast<uint32_t>(pending_.size());
    pending_.insert(pending_.end(), compressed.bytes.begin(), compressed.bytes.end());
    bytes_copied_ += piece.bytes;
    if (pending_.size() >= kDataFileBytes) finish_file();
    return piece;
}

void PieceWriter::commit(const Manifest& manifest, Time clock) {
    finish_file();
    if (clock < manifest.time)
        write(uncommitted_.emplace_back(folder_.clock_path(manifest.time, clock)), {});
    write(manifest_ = folder_.manifest_path(manifest.time), encode(manifest));
    manifest_.clear();
    uncommitted_.clear();
}

void PieceWriter::finish_file() {
    if (pending_.empty()) return;
    write(uncommitted_.emplace_back(folder_.data_path(next_)), pending_);
    ++next_.number;
    pending_.clear();
}

// The file may exist although the write fails, because the directory is synced last.
void PieceWriter::write(const std::filesystem::path& path, Bytes bytes) {
    folder_.write(path, bytes);
    bytes_written_ += bytes.size();
}

}  // namespace cinnabar::backup
