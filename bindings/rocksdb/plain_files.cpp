#include "plain_files.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <utility>

#include "os/durable_file.hpp"

namespace cinnabar::rocks {

namespace {

// Other codes would pass for statements about the pool or the database.
template <class T>
T or_io_error(Result<T> result) {
    if (!result && result.error().code != Errc::disk_full) result.error().code = Errc::io;
    return value_of(std::move(result));
}

}  // namespace

void check_call(bool has_worked, const char* verb, const Path& path) {
    if (!has_worked) or_io_error<void>(os::failed_to(verb, path));
}

Path folder_of(const Path& file) {
    return file.has_parent_path() ? file.parent_path() : ".";
}

bool is_same(const Path& one, const Path& other) {
    const auto first = os::look_up(one), second = os::look_up(other);
    for (const auto* found : {&first, &second})
        if (*found ? !found->value() : found->error().code == Errc::permission) return false;
    if (first && second) return os::is_same_file(*first, *second);
    throw_error(Errc::io, "cannot tell whether " + quoted(one) + " is " + quoted(other) + ": " +
                              (first ? second : first).error().message);
}

std::optional<std::string> read_head(const Path& path) {
    const Result<os::File> file = os::File::open(path);
    if (!file && file.error().code == Errc::not_found) return {};
    std::string head(16 << 10, '\0');
    head.resize(or_io_error(or_io_error(file).read(0, std::as_writable_bytes(std::span(head)))));
    return head;
}

void replace_file(const Path& path, const std::optional<os::Ownership>& ownership,
                  const std::function<std::string()>& next) {
    const auto write = [&](const os::File& file) {
        if (ownership) os::set_ownership(file, *ownership);
        Result<void> done;
        uint64_t offset = 0;
        for (std::string piece; done && !(piece = next()).empty(); offset += piece.size())
            done = file.write(offset, std::as_bytes(std::span(piece)));
        return done;
    };
    or_io_error(os::replace_file(path, path.native() + ".cinnabar-new", 0600, write));
}

void replace_file(const Path& path, const Path& like, std::string content) {
    replace_file(path, os::ownership_of(like), [&] { return std::exchange(content, {}); });
}

void sync_folder(const Path& path) {
    or_io_error(os::sync_directory(path));
}

void sync_name_of_folder(const Path& path) {
    const Result<void> synced = os::sync_directory(path / "..");
    if (!synced && synced.error().code != Errc::permission) or_io_error(synced);
}

}  // namespace cinnabar::rocks
