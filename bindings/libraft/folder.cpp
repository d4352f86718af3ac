#include "folder.hpp"

#include <array>

#include "base/crc32c.hpp"
#include "os/durable_file.hpp"

namespace cinnabar::libraft {

namespace {

// The marker has the name and the size of libraft's first metadata file, with a format number that
// libraft rejects. So a program that returns to raft_uv_init does not start with an empty log.
constexpr std::string_view kMarkerName = "metadata1";
constexpr std::string_view kMarkerPrefix = "cinnabar ";
constexpr size_t kMarkerBytes = 32;
constexpr std::string_view kSnapshotPrefix = "cinnabar-snapshot-";
constexpr uint32_t kChecksumSeed = 0xffffffff;

std::string marker_of(raft_id member) {
    std::string text = std::string(kMarkerPrefix) + std::to_string(member);
    text.resize(kMarkerBytes - 1, ' ');
    return text + '\n';
}

bool is_libraft_file(const std::string& name) {
    constexpr size_t kDigits = 16;  // A closed segment is named after its first and last index.
    const bool is_closed_segment = name.size() == 2 * kDigits + 1 && name[kDigits] == '-' &&
                                   name.find_first_not_of("0123456789-") == std::string::npos;
    return is_closed_segment || name == "metadata2" || name.starts_with("open-") ||
           name.starts_with("snapshot-");
}

Result<std::vector<std::string>> names_in(const std::filesystem::path& folder) {
    std::vector<std::string> names;
    std::error_code error;
    for (std::filesystem::directory_iterator entry(folder, error), end; !error && entry != end;
         entry.increment(error))
        names.push_back(entry->path().filename());
    if (error) return os::failed_to("list", folder, error.value());
    return names;
}

Result<void> write_data(const raft_snapshot& snapshot, StoredSnapshot& stored) {
    uint32_t checksum = kChecksumSeed;
    for (const raft_buffer& buffer : std::span(snapshot.bufs, snapshot.n_bufs)) {
        const Bytes bytes(static_cast<const std::byte*>(buffer.base), buffer.len);
        if (auto written = stored.file.write(stored.info.bytes, bytes); !written) return written;
        checksum = crc32c(checksum, buffer.base, buffer.len);
        stored.info.bytes += buffer.len;
    }
    stored.info.checksum = ~checksum;
    return stored.file.sync();
}

}  // namespace

Result<RaftMemory<raft_snapshot>> read_snapshot(const StoredSnapshot& snapshot) {
    const SnapshotInfo& info = snapshot.info;
    const auto corrupt = [&](const std::string& why) {
        return fail(Errc::corrupt, "the snapshot at index " + std::to_string(info.index) + " " +
                                       why + ": " + quoted(snapshot.file.path()));
    };
    if (snapshot.file.size() != info.bytes) return corrupt("has the wrong size");
    auto data = allocate<std::byte>(info.bytes);
    const Result<size_t> count = snapshot.file.read(0, {data.get(), info.bytes});
    if (!count) return fail(count.error());
    if (*count != info.bytes || ~crc32c(kChecksumSeed, data.get(), *count) != info.checksum)
        return corrupt("has the wrong checksum");

    auto result = allocate<raft_snapshot>();
    raft_configuration_init(&result->configuration);
    result->index = info.index;
    result->term = info.term;
    result->configuration_index = info.configuration_index;
    result->bufs = allocate<raft_buffer>().release();
    result->bufs[0] = {data.release(), info.bytes};
    result->n_bufs = 1;
    for (const Server& server : info.servers) {
        const int status =
            raft_configuration_add(&result->configuration, server.id, server.address.c_str(),
                                   static_cast<int>(server.role));
        if (status == RAFT_NOMEM) throw std::bad_alloc();
        if (status != 0) return corrupt("has an invalid configuration");
    }
    return result;
}

Result<bool> Folder::is_marked(raft_id member) const {
    const auto foreign = [this](std::string_view name) {
        return fail(Errc::invalid_argument,
                    "the folder has libraft's own file '" + std::string(name) +
                        "', whose votes and entries would be forgotten: add a new member with an "
                        "empty folder in place of " +
                        quoted(path_));
    };
    const auto names = names_in(path_);
    if (!names) return fail(names.error());
    if (const auto found = std::ranges::find_if(*names, is_libraft_file); found != names->end())
        return foreign(*found);
    if (std::ranges::count(*names, kMarkerName) == 0) return false;

    std::array<char, kMarkerBytes + 1> buffer = {};
    const auto count = os::File::open(path_ / kMarkerName).and_then([&](const os::File& file) {
        return file.read(0, std::as_writable_bytes(std::span(buffer)));
    });
    if (!count) return fail(count.error());
    const std::string marker(buffer.data(), *count);
    if (marker == marker_of(member)) return true;
    if (!marker.starts_with(kMarkerPrefix)) return foreign(kMarkerName);
    const std::string owner = marker.substr(kMarkerPrefix.size());
    return fail(Errc::wrong_member,
                "the folder belongs to member " + owner.substr(0, owner.find(' ')) + ", not to " +
                    std::to_string(member) + ": give each member a folder of its own in place of " +
                    quoted(path_));
}

Result<void> Folder::mark(raft_id member) const {
    const std::string marker = marker_of(member);
    return os::replace_file(path_ / kMarkerName, path_ / "cinnabar-marker.new",
                            {std::as_bytes(std::span(marker))}, {});
}

std::filesystem::path Folder::snapshot_path(uint64_t number) const {
    return path_ / (std::string(kSnapshotPrefix) + std::to_string(number));
}

Result<StoredSnapshot> Folder::write_snapshot(const raft_snapshot& snapshot,
                                              uint64_t number) const {
    const std::filesystem::path path = snapshot_path(number);
    Result<os::File> file = os::File::open(path, O_RDWR | O_CREAT | O_TRUNC);
    if (!file) return fail(std::move(file.error()));
    StoredSnapshot stored{{.index = snapshot.index,
                           .term = snapshot.term,
                           .file_number = number,
                           .configuration_index = snapshot.configuration_index},
                          std::move(*file)};
    const raft_configuration& configuration = snapshot.configuration;
    for (const raft_server& server : std::span(configuration.servers, configuration.n))
        stored.info.servers.push_back(
            {server.id, static_cast<uint64_t>(server.role), server.address});
    return write_data(snapshot, stored)
        .and_then([this] { return os::sync_directory(path_); })
        .or_else([&](const Error&) { ::unlink(path.c_str()); })
        .map([&] { return std::move(stored); });
}

Result<StoredSnapshot> Folder::open_snapshot(SnapshotInfo info) const {
    return os::File::open(snapshot_path(info.file_number)).map([&](os::File file) {
        return StoredSnapshot{std::move(info), std::move(file)};
    });
}

void Folder::remove_snapshots_except(uint64_t number) const {
    for (const std::string& name : names_in(path_).value_or(std::vector<std::string>()))
        if (name.starts_with(kSnapshotPrefix) && path_ / name != snapshot_path(number))
            ::unlink((path_ / name).c_str());
}

}  // namespace cinnabar::libraft
