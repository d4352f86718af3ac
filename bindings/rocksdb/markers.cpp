#include "markers.hpp"

#include <random>
#include <sstream>

namespace cinnabar::rocks {

namespace {

constexpr std::string_view kPlaceholderMark("\205\304\265\325\015\000\001cinnabar-wal-", 20);
constexpr std::string_view kCurrentMark = "cinnabar-pool-";
constexpr std::string_view kHiddenExtension = ".in-pool";
constexpr int kPlaceholderVersion = 1, kCurrentVersion = 2;

Path hidden_path_of(const Path& wal_file) {
    return wal_file.native() + std::string(kHiddenExtension);
}

void rename_if_present(const Path& from, const Path& to) {
    if (!std::filesystem::exists(from)) return;
    std::filesystem::rename(from, to);
    sync_folder(folder_of(to));
}

// `text` begins with the format's version. Returns false if it is corrupt.
bool parse_numbers(const std::string& text, int version_max,
                   std::initializer_list<uint64_t*> numbers, const Path& file) {
    std::istringstream words(text);
    words.imbue(std::locale::classic());
    int version = 0;
    words >> version;
    for (uint64_t* number : numbers) words >> *number;
    if (version > version_max)
        throw_error(Errc::unsupported_version,
                    quoted(file) + " was written by a later release: use that");
    return version >= 1 && words.get() == '\n';
}

}  // namespace

bool is_wal_name(const Path& file) {
    return file.extension() == ".log" &&
           file.stem().native().find_first_not_of("0123456789") == std::string::npos;
}

Path wal_file_of(const Path& entry) {
    const bool is_hidden = entry.extension() == kHiddenExtension && is_wal_name(entry.stem());
    return is_hidden ? Path(entry).replace_extension() : entry;
}

Path entry_of(const Path& wal_file) {
    return std::filesystem::exists(wal_file) ? wal_file : hidden_path_of(wal_file);
}

void hide_placeholder(const Path& wal_file) {
    rename_if_present(wal_file, hidden_path_of(wal_file));
}

void unhide_placeholder(const Path& wal_file) {
    rename_if_present(hidden_path_of(wal_file), wal_file);
}

std::optional<Placeholder> Placeholder::read(const Path& file) {
    if (!is_wal_name(file)) return {};
    std::optional<std::string> text = read_head(file);
    if (!text) text = read_head(hidden_path_of(file));
    if (!text) text = read_head(file);  // The writer may have renamed it in between.
    if (!text || !text->starts_with(kPlaceholderMark)) return {};
    Placeholder found;
    if (!parse_numbers(text->substr(kPlaceholderMark.size()), kPlaceholderVersion,
                       {&found.pool_id, &found.id, &found.created.value, &found.durable.value},
                       file))
        return {};
    return found;
}

std::map<Path, Placeholder> Placeholder::all_in(const Path& folder) {
    std::map<Path, Placeholder> all;
    for (const Path& entry : std::filesystem::directory_iterator(folder)) {
        const Path file = wal_file_of(entry);
        if (const auto found = read(file)) all[file] = *found;
    }
    return all;
}

void Placeholder::write(const Path& file, const Path& like) const {
    replace_file(entry_of(file), like, text());
    hide_placeholder(file);
}

std::string Placeholder::text() const {
    return std::string(kPlaceholderMark) + std::to_string(kPlaceholderVersion) + ' ' +
           std::to_string(pool_id) + ' ' + std::to_string(id) + ' ' +
           std::to_string(created.value) + ' ' + std::to_string(durable.value) +
           "\nThe content of this WAL file is in the pool that the database's file CURRENT "
           "names.\n";
}

CurrentFile CurrentFile::read(const Path& file) {
    const std::string text = read_head(file).value_or("");
    const size_t mark = text.find(kCurrentMark);
    CurrentFile found{text.substr(0, mark)};
    if (mark == std::string::npos) return found;
    if (!parse_numbers(text.substr(mark + kCurrentMark.size()), kCurrentVersion, {&found.token},
                       file))
        return {text};
    const size_t begin = text.find('\'', mark), end = text.rfind("'.\n");
    if (begin < end && end != std::string::npos)
        found.pool = text.substr(begin + 1, end - begin - 1);
    return found;
}

std::string CurrentFile::text(const Path& pool_path) const {
    if (token == kNoToken) return original;
    return original + std::string(kCurrentMark) + std::to_string(kCurrentVersion) + ' ' +
           std::to_string(token) +
           "\nThe write-ahead log of this database is in the cinnabar pool " + quoted(pool_path) +
           ".\nOpen the database with libcinnabar_rocksdb, or run cinnabar export-rocksdb first.\n"
           "Editing this file, or removing the directory LOCK, can lose the writes in the pool.";
}

bool CurrentFile::names_manifest_in(const Path& folder) const {
    return original.starts_with("MANIFEST-") &&
           std::filesystem::exists(folder / original.substr(0, original.find('\n')));
}

uint64_t draw_number() {
    std::random_device random;
    return std::uniform_int_distribution<uint64_t>(1)(random);
}

}  // namespace cinnabar::rocks
