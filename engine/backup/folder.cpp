#include "backup/folder.hpp"

#include <zstd.h>
#include <zstd_errors.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <cstdio>
#include <ctime>

#include "log/backup/archive.hpp"

namespace cinnabar {

std::string time_text(PointTime time) {
    const auto seconds = std::chrono::floor<std::chrono::seconds>(time);
    const std::time_t since_1970 = seconds.time_since_epoch().count();
    std::tm parts = {};
    ::gmtime_r(&since_1970, &parts);
    std::array<char, 96> text = {};
    std::snprintf(text.data(), text.size(), "%04d-%02d-%02dT%02d:%02d:%02d.%06dZ",
                  parts.tm_year + 1900, parts.tm_mon + 1, parts.tm_mday, parts.tm_hour,
                  parts.tm_min, parts.tm_sec, static_cast<int>((time - seconds).count()));
    return text.data();
}

namespace backup {

namespace {

constexpr uint64_t kManifestBytesMax = uint64_t{1} << 32;
constexpr size_t kStampBytes = 23;

// As in "20260314T092653.589793Z". Some file systems and object stores dislike a colon.
std::string stamp_of(Time time) {
    std::string text = text_of(time);
    std::erase_if(text, [](char letter) { return letter == '-' || letter == ':'; });
    return text;
}

// The result for other names than ours is arbitrary, so the caller compares the name with it.
Time time_in(std::string_view name) {
    const auto number = [&](size_t at, size_t digits) {
        int value = 0;
        std::from_chars(name.data() + at, name.data() + at + digits, value);
        return value;
    };
    std::tm parts = {};
    parts.tm_year = number(0, 4) - 1900;
    parts.tm_mon = number(4, 2) - 1;
    parts.tm_mday = number(6, 2);
    parts.tm_hour = number(9, 2);
    parts.tm_min = number(11, 2);
    parts.tm_sec = number(13, 2);
    return std::min(
        static_cast<Time>(::timegm(&parts)) * kSecond + static_cast<Time>(number(16, 6)), kTimeMax);
}

os::File open_in_backup(const std::filesystem::path& path) {
    auto file = os::File::open(path);
    if (!file && file.error().code == Errc::not_found)
        throw_error(Errc::not_found, quoted(path) + " is missing");
    return value_of(std::move(file));
}

}  // namespace

Time clock_now() {
    const auto now =
        std::chrono::floor<std::chrono::microseconds>(std::chrono::system_clock::now());
    return static_cast<Time>(now.time_since_epoch().count());
}

std::optional<Time> time_of_change(const std::filesystem::path& path) {
    const auto status = os::status_of(path);
    if (!status || status->st_mtim.tv_sec < 0) return {};
    return static_cast<Time>(status->st_mtim.tv_sec) * kSecond +
           static_cast<Time>(status->st_mtim.tv_nsec) / 1000;
}

Folder::Folder(std::filesystem::path root)
    : root_(std::move(root)), directory_(root_ / log::kPointsDirectory) {
    if (root_.empty()) throw_error(Errc::invalid_argument, "the backup's folder has no name");
    const std::filesystem::path named = root_.has_filename() ? root_ : root_.parent_path();
    const std::filesystem::path name = named.filename();
    const bool is_part = name == log::kPointsDirectory ||
                         log::Archive::in_folder(named)
                             .map([&](const auto& found) {
                                 return name == log::Archive::place_in({}, found.pool());
                             })
                             .value_or(false);
    if (!is_part || os::status_of(directory_)) return;
    if (const Folder whole(named.has_parent_path() ? named.parent_path() : ".");
        !whole.list().points.empty() || name != log::kPointsDirectory)
        *this = whole;
}

std::filesystem::path Folder::manifest_path(Time time) const {
    return directory_ / (stamp_of(time) + ".point");
}

std::filesystem::path Folder::data_path(const DataFile& file) const {
    return directory_ / (stamp_of(file.time) + "-" + std::to_string(file.number) + ".zst");
}

std::filesystem::path Folder::prune_mark_path(Time time) const {
    return directory_ / (stamp_of(time) + ".pruned");
}

Listing Folder::list() const {
    Listing all;
    std::error_code error;
    for (std::filesystem::directory_iterator entry(directory_, error), end; !error && entry != end;
         entry.increment(error)) {
        const std::string name = entry->path().filename();
        if (name.size() <= kStampBytes) continue;
        DataFile file{time_in(name), 0};
        std::from_chars(name.data() + kStampBytes + 1, name.data() + name.size(), file.number);
        if (name.ends_with(".zst") && entry->path() == data_path(file))
            all.data.push_back(file);
        else if (entry->path() == manifest_path(file.time))
            all.points.push_back(file.time);
        else if (entry->path() == prune_mark_path(file.time))
            all.prune_marks.push_back(file.time);
    }
    if (error && os::code_of(error.value()) != Errc::not_found)
        throw os::system_error(error.value(), "list the backup " + quoted(directory_));
    std::ranges::sort(all.points);
    std::sort(all.data.begin(), all.data.end());
    std::ranges::sort(all.prune_marks);
    return all;
}

Listing Folder::list_backup() const {
    Listing all = list();
    if (!all.points.empty()) return all;
    throw_error(
        Errc::not_found,
        quoted(root_) + " has no restore point; " +
            (os::status_of(directory_) ? "its first backup, or a copy of it, is not complete"
             : log::Archive::in_folder(root_)
                 ? "cinnabar backup makes them, and an archive alone is restored with: "
                   "cinnabar restore BACKUP ARCHIVE NEW"
                 : "check the path, and that its file system is mounted"));
}

Manifest Folder::read_manifest(Time time) const {
    const os::File file = open_in_backup(manifest_path(time));
    if (file.size() > kManifestBytesMax)
        throw_error(Errc::corrupt, quoted(file.path()) + " is too large for a manifest");
    std::vector<std::byte> bytes(file.size());
    bytes.resize(value_of(file.read(0, bytes)));
    auto manifest = decode_manifest(bytes);
    if (!manifest)
        throw_error(manifest.error().code, quoted(file.path()) + " " + manifest.error().message);
    if (manifest->time != time)
        throw_error(Errc::corrupt,
                    quoted(file.path()) + " is the manifest of " + text_of(manifest->time));
    return std::move(*manifest);
}

std::optional<Time> Folder::find_newest(
    const std::function<bool(const Manifest&)>& is_wanted) const {
    for (std::vector<Time> points = list().points; !points.empty(); points.pop_back()) {
        const auto manifest = caught([&] { return read_manifest(points.back()); });
        if (!manifest && !is_fault_of_file(manifest.error())) throw manifest.error();
        if (manifest && is_wanted(*manifest)) return points.back();
    }
    return {};
}

// A call with all of its output needs no window, whatever the frame's header states.
void Folder::read_piece(const Piece& piece, std::span<std::byte> to) const {
    CNB_CHECK(to.size() == piece.bytes, {"bytes", to.size()});
    const os::File file = open_in_backup(data_path(piece.file));
    std::vector<std::byte> compressed(piece.compressed_bytes);
    if (value_of(file.read(piece.offset, compressed)) != compressed.size())
        throw_error(Errc::truncated, quoted(file.path()) + " is cut short");
    const size_t bytes =
        ZSTD_decompress(to.data(), to.size(), compressed.data(), compressed.size());
    if (bytes == to.size() && hash_of(to) == piece.hash) return;
    const ZSTD_ErrorCode code = ZSTD_getErrorCode(bytes);
    if (code == ZSTD_error_memory_allocation) throw std::bad_alloc();
    throw_error(Errc::corrupt,
                quoted(file.path()) + " is corrupt: the piece at byte " +
                    std::to_string(piece.offset) +
                    (code == ZSTD_error_dstSize_tooSmall
                         ? " expands beyond its stated " + std::to_string(piece.bytes) + " bytes"
                         : " does not verify"));
}

void Folder::write(const std::filesystem::path& path, Bytes bytes) const {
    auto done = os::is_allowed_size(bytes.size())
                    ? os::replace_file(path, directory_ / "unfinished", {bytes},
                                       os::other_owner_of(os::status_of(directory_)))
                    : os::failed_to("write", path, EFBIG);
    if (done) return;
    // The usual advice is about a pool.
    const std::string cause = done.error().message.substr(0, done.error().message.rfind("; "));
    if (done.error().code == Errc::disk_full)
        done.error().message = cause + "; free some space, or prune the backup";
    throw Error(std::move(done.error()));
}

bool MissingPieces::operator()(const Piece& piece) {
    const auto [known, is_new] = sizes_.try_emplace(piece.file, 0);
    if (is_new)
        if (const auto status = os::status_of(folder_.data_path(piece.file)))
            known->second = static_cast<uint64_t>(status->st_size);
    return known->second < uint64_t{piece.offset} + piece.compressed_bytes;
}

}  // namespace backup
}  // namespace cinnabar
