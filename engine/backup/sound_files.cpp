#include "backup/sound_files.hpp"

#include <array>

namespace cinnabar::backup {

// Unlike the time of modification, that of the last change cannot be set back.
uint64_t SoundFiles::version_of(const DataFile& file) const {
    const auto status = os::status_of(folder_.data_path(file));
    if (!status) return 0;
    const std::array<int64_t, 3> facts = {status->st_size, status->st_ctim.tv_sec,
                                          status->st_ctim.tv_nsec};
    return hash_of(std::as_bytes(std::span(facts)));
}

uint64_t SoundFiles::digest_of(const Versions& versions) {
    uint64_t sum = 0;
    for (const auto& [file, version] : versions) sum += version;
    return sum;
}

void SoundFiles::verify(const Point& point, uint64_t earlier, const BulkRunner& runner) {
    Versions now;
    std::vector<Piece> doubtful;
    for (const Piece& piece : point.all_pieces()) {
        if (!now.contains(piece.file)) now[piece.file] = version_of(piece.file);
        const auto known = versions_.find(piece.file);
        if (known == versions_.end() || known->second != now[piece.file]) doubtful.push_back(piece);
    }
    if (earlier == 0 || digest_of(now) != earlier)
        verify_pieces(folder_, doubtful, runner, [](const Piece&, const Error& error) {
            throw_error(Errc::corrupt, error.message);
        });
    versions_ = std::move(now);
}

void SoundFiles::add_written(const Point& point) {
    Versions now;
    for (const Piece& piece : point.all_pieces()) {
        if (now.contains(piece.file)) continue;
        const auto known = versions_.find(piece.file);
        now[piece.file] = known != versions_.end() ? known->second : version_of(piece.file);
    }
    versions_ = std::move(now);
}

}  // namespace cinnabar::backup
