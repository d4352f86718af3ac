// Compresses pieces, and collects them in the data files of one point. Errors are thrown.
#pragma once

#include "backup/folder.hpp"

namespace cinnabar::backup {

struct CompressedPiece {
    Piece piece;
    std::vector<std::byte> bytes;
};

// Sets the piece's sizes and its hash. Any thread may call it.
CompressedPiece compress(Piece piece, Bytes content);

// Unless commit() succeeds, the destructor removes the files.
class PieceWriter {
  public:
    PieceWriter(const Folder& folder, Time began) : folder_(folder), next_{began, 0} {}
    PieceWriter(const PieceWriter&) = delete;
    PieceWriter& operator=(const PieceWriter&) = delete;
    ~PieceWriter();

    // Returns the piece with its place.
    Piece add(const CompressedPiece& compressed);
    // Makes the pieces durable, and then the manifest. `clock` is when the point was made.
    void commit(const Manifest& manifest, Time clock);

    uint64_t bytes_copied() const { return bytes_copied_; }
    uint64_t bytes_written() const { return bytes_written_; }

  private:
    void finish_file();
    void write(const std::filesystem::path& path, Bytes bytes);

    const Folder& folder_;
    DataFile next_;
    std::vector<std::byte> pending_;                  // The content of that file so far.
    std::vector<std::filesystem::path> uncommitted_;  // All files but the manifest.
    std::filesystem::path manifest_;                  // It is set if its write has failed.
    uint64_t bytes_copied_ = 0;
    uint64_t bytes_written_ = 0;
};

}  // namespace cinnabar::backup
