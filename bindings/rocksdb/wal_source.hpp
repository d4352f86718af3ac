// Reads a WAL file that is in the pool, while its database may delete or archive it.
#pragma once

#include <algorithm>
#include <deque>
#include <fstream>
#include <utility>

#include "wal_pool.hpp"

namespace cinnabar::rocks {

// An idle iterator must not hold the pool's space. So a reader whose file has been archived
// meanwhile goes on in the archive.
inline std::string read_wal(WalPool& pool, WalCursor& cursor, const Path& file) {
    try {
        return pool.read(cursor);
    } catch (const Error& error) {
        std::ifstream archived(folder_of(file) / "archive" / file.filename());
        if (error.code != Errc::below_low_water || !archived) throw;
        archived.exceptions(std::ios::badbit);
        std::string piece(64 << 10, '\0');
        archived.seekg(static_cast<std::streamoff>(cursor.offset))
            .read(piece.data(), std::ssize(piece));
        piece.resize(static_cast<size_t>(archived.gcount()));
        cursor.offset += piece.size();
        return piece;
    }
}

// The pieces of an open WAL file. An ordinary file stays readable when a flush deletes it. A reader
// cannot hold the pool's space, so it copies what the file has when it is opened.
class WalSource {
  public:
    WalSource(std::function<std::shared_ptr<WalPool>()> pool, const Placeholder& wal, Path file)
        : pool_(std::move(pool)), cursor_{wal}, file_(std::move(file)) {}

    void read_ahead() {
        constexpr uint64_t kAheadBytesMax = 1 << 30;
        // Unsynced writes may be invisible, and must not be skipped on the way to the next file.
        const bool leaves_no_hole =
            pool_()->has_file_after(cursor_.wal) ||
            std::ranges::none_of(Placeholder::all_in(folder_of(file_)), [&](const auto& other) {
                return other.second.created > cursor_.wal.created;
            });
        const uint64_t size = pool_()->size_of(cursor_.wal);
        while (cursor_.offset < std::min(size, kAheadBytesMax))
            if (ahead_.emplace_back(read_wal(*pool_(), cursor_, file_)).empty()) break;
        may_end_ = leaves_no_hole && cursor_.offset >= size;
    }

    std::string operator()() {
        std::string piece;
        if (!ahead_.empty()) {
            piece = std::move(ahead_.front());
            ahead_.pop_front();
            return piece;
        }
        auto read = caught_any([&] { piece = read_wal(*pool_(), cursor_, file_); });
        if (!read && !(may_end_ && read.error().code == Errc::below_low_water))
            value_of(std::move(read));
        if (piece.empty()) may_end_ = false;
        return piece;
    }

  private:
    std::function<std::shared_ptr<WalPool>()> pool_;
    WalCursor cursor_;
    Path file_;
    std::deque<std::string> ahead_;
    bool may_end_ = false;  // A deletion counts as the end of the file, but not for a follower.
};

}  // namespace cinnabar::rocks
