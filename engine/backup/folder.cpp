#include "backup/folder.hpp"

#include <dirent.h>
#include <zstd.h>
#include <zstd_errors.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <cinttypes>
#include <cstdio>
#include <ctime>
#include <tuple>

#include "log/backup/archive.hpp"

namespace cinnabar {

// gmtime and timegm would depend on TZ, because some zones count leap seconds.
std::string time_text(PointTime time) {
    time = std::clamp<PointTime>(time, std::chrono::sys_days(std::chrono::year(0) / 1 / 1),
                                 backup::point_time(backup::kTimeMax));
    const auto day = std::chrono::floor<std::chrono::days>(time);
    const std::chrono::year_month_day date(day);
    const std::chrono::hh_mm_ss clock(time - day);
    std::array<char, 96> text = {};
    std::snprintf(text.data(), text.size(), "%04d-%02u-%02uT%02d:%02d:%02d.%06dZ",
                  static_cast<int>(date.year()), static_cast<unsigned>(date.month()),
                  static_cast<unsigned>(date.day()), static_cast<int>(clock.hours().count()),
                  static_cast<int>(clock.minutes().count()),
                  static_cast<int>(clock.seconds().count()),
                  static_cast<int>(clock.subseconds().count()));
    return text.data();
}

namespace backup {

namespace {

constexpr uint64_t kManifestBytesMax = uint64_t{1} << 32;
constexpr std::string_view kStampShape = "00000000T000000.000000Z";
constexpr size_t kStampBytes = kStampShape.size();
constexpr size_t kNumberBytes = 17;  // In the heartbeat: 16 hexadecimal digits and a separator.

// As in "20260314T092653.589793Z". Some file systems and object stores dislike a colon.
std::string stamp_of(Time time) {
    std::string text = text_of(time);
    std::erase_if(text, [](char letter) { return letter == '-' || letter == ':'; });
    return text;
}

// Removes a stamp from the start of the text. Returns nothing if there is none.
std::optional<Time> take_stamp(std::string_view& text) {
    const auto fits = [](char letter, char shape) {
        return shape == '0' ? letter >= '0' && letter <= '9' : letter == shape;
    };
    if (!std::ranges::equal(text.substr(0, kStampBytes), kStampShape, fits)) return {};
    const auto number = [&](size_t at, size_t digits) {
        int value = 0;
        for (const char digit : text.substr(at, digits)) value = 10 * value + (digit - '0');
        return value;
    };
    const std::chrono::year_month_day date =
        std::chrono::year(number(0, 4)) / number(4, 2) / number(6, 2);
    const int hour = number(9, 2), minute = number(11, 2), second = number(13, 2);
    const PointTime time = std::chrono::sys_days(date) +
                           std::chrono::seconds((hour * 60 + minute) * 60 + second) +
                           std::chrono::microseconds(number(16, 6));
    if (!date.ok() || hour > 23 || minute > 59 || second > 59 || time < PointTime()) return {};
    text.remove_prefix(kStampBytes);
    return time.time_since_epoch().count();
}

void add_name(std::string_view name, Listing& to) {
    const std::optional<Time> time = take_stamp(name);
    if (!time) return;
    if (name == ".point") to.points.push_back(*time);
    if (name == ".pruned") to.prune_marks.push_back(*time);
    if (!name.starts_with('-')) return;
    name.remove_prefix(1);
    uint64_t number = 0;
    std::from_chars(name.data(), name.data() + name.size(), number);
    if (name == std::to_string(number) + ".zst") to.data.push_back({*time, number});
    if (const auto clock = take_stamp(name); clock && name == ".clock") to.clocks[*time] = *clock;
}

// Under a zone that counts leap seconds, release 0.3.0 gave its files names that are 27 s before
// the times within them. The names count.
void drop_leap_seconds(Manifest& manifest, Time named) {
    constexpr Time kLeapSeconds = 27 * kSecond;
    if (manifest.time != named + kLeapSeconds) return;
    for (Time* time : {&manifest.time, &manifest.previous, &manifest.history})
        *time -= std::min(*time, kLeapSeconds);
    for (Piece& piece : manifest.pieces) piece.file.time -= std::min(piece.file.time, kLeapSeconds);
}

os::File open_in_backup(const std::filesystem::path& path) {
    auto file = os::File::open(path);
    if (!file && file.error().code == Errc::not_found)
        throw_error(Errc::not_found, quoted(path) + " is missing");
    return value_of(std::move(file));
}

}  // namespace

// The nanoseconds of std::chrono::system_clock overflow in the year 2262.
Time clock_now() {
    constexpr std::time_t kSecondsMax = kTimeMax / kSecond - 86'400;
    std::timespec now = {};
    ::clock_gettime(CLOCK_REALTIME, &now);
    return static_cast<Time>(std::clamp<std::time_t>(now.tv_sec, 1, kSecondsMax)) * kSecond +
           static_cast<Time>(now.tv_nsec) / 1000;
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

std::filesystem::path Folder::clock_path(Time point, Time clock) const {
    return directory_ / (stamp_of(point) + "-" + stamp_of(clock) + ".clock");
}

// Each start of a backup lists the folder, and a directory_iterator takes several times as long.
Listing Folder::list() const {
    Listing all;
    const auto close = [](DIR* open) { ::closedir(open); };
    const std::unique_ptr<DIR, decltype(close)> entries(::opendir(directory_.c_str()), close);
    while (entries) {
        errno = 0;
        const dirent* const entry = ::readdir(entries.get());
        if (entry == nullptr) break;
        add_name(entry->d_name, all);
    }
    if (const int number = errno; number != 0 && os::code_of(number) != Errc::not_found)
        throw os::system_error(number, "list the backup " + quoted(directory_));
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
    drop_leap_seconds(*manifest, time);
    if (manifest->time != time)
        throw_error(Errc::corrupt,
                    quoted(file.path()) + " is the manifest of " + text_of(manifest->time));
    return std::move(*manifest);
}

std::optional<Manifest> Folder::find_newest(
    std::span<const Time> points, const std::function<bool(const Manifest&)>& is_wanted) const {
    for (; !points.empty(); points = points.first(points.size() - 1)) {
        auto manifest = caught([&] { return read_manifest(points.back()); });
        if (!manifest && !is_missing_or_corrupt(manifest.error())) throw manifest.error();
        if (manifest && is_wanted(*manifest)) return std::move(*manifest);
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
                                       os::other_owner_of(directory_))
                    : os::failed_to("write", path, EFBIG);
    if (done) return;
    if (done.error().code == Errc::disk_full && os::is_allowed_size(bytes.size()))
        done.error().message += ", or prune the backup";
    throw Error(std::move(done.error()));
}

Result<os::File> Folder::open_or_create(const std::filesystem::path& path) const {
    const bool is_new = !os::status_of(path);
    auto file = os::File::open(path, O_RDWR | O_CREAT | O_NOFOLLOW | O_NONBLOCK);
    if (file && is_new) os::give_to(os::other_owner_of(directory_), *file);
    return file;
}

// The file is written in place, so that a reader never finds it empty.
void Folder::write_heartbeat(const Heartbeat& heartbeat) const {
    std::array<char, 2 * kNumberBytes + 1> numbers = {};
    std::snprintf(numbers.data(), numbers.size(), "%016" PRIx64 " %016" PRIx64 "\n",
                  heartbeat.pool_file, heartbeat.sound_files);
    const std::string text =
        stamp_of(heartbeat.point) + stamp_of(heartbeat.clock) + '\n' + numbers.data();
    if (const auto file = open_or_create(heartbeat_path()))
        std::ignore = file->write(0, std::as_bytes(std::span(text)));
}

Result<Heartbeat> Folder::read_heartbeat() const {
    std::array<char, 2 * (kStampBytes + kNumberBytes)> bytes = {};
    const auto count = os::File::open(heartbeat_path()).and_then([&](const os::File& file) {
        return file.read(0, std::as_writable_bytes(std::span(bytes)));
    });
    if (!count && count.error().code != Errc::not_found)
        return fail(count.error().code, "cannot tell whether the folder has its newest point: " +
                                            count.error().message +
                                            ". If that file is lost, remove it");
    std::string_view text(bytes.data(), bytes.size());
    const std::optional<Time> point = take_stamp(text), clock = take_stamp(text);
    if (!point || !clock) return Heartbeat();
    Heartbeat heartbeat{*point, *clock};
    for (uint64_t* const number : {&heartbeat.pool_file, &heartbeat.sound_files}) {
        std::from_chars(text.data() + 1, text.data() + kNumberBytes, *number, 16);
        text.remove_prefix(kNumberBytes);
    }
    return heartbeat;
}

bool MissingPieces::operator()(const Piece& piece) {
    auto known = sizes_.find(piece.file);
    if (known == sizes_.end()) {
        const auto status = value_of(os::look_up(folder_.data_path(piece.file)));
        known = sizes_.emplace(piece.file, status ? status->st_size : 0).first;
    }
    return known->second < uint64_t{piece.offset} + piece.compressed_bytes;
}

}  // namespace backup
}  // namespace cinnabar
