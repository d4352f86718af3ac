// A saved recording holds the length and checksum of its description, the description, and then the
// sector contents, whose checksum is part of the description.
#include "crashkit/directory/recording.hpp"

#include <array>
#include <filesystem>
#include <fstream>
#include <type_traits>

#include "base/crc32c.hpp"
#include "crashkit/crash/message.hpp"
#include "crashkit/directory/failures.hpp"
#include "crashkit/directory/paths.hpp"

namespace cinnabar::crash::directory {

namespace {

// Calls `each` with the fields of a value that a replay needs.
template <class T, class Each>
void each_field(T& value, Each& each) {
    using Plain = std::remove_const_t<T>;
    if constexpr (std::is_same_v<Plain, Recording>)
        each(value.root, value.nodes, value.initial_nodes, value.changes, value.namings,
             value.syncs, value.calls, value.outputs);
    else if constexpr (std::is_same_v<Plain, Call>)
        each(value.action, value.printed);
    else if constexpr (std::is_same_v<Plain, Node>)
        each(value.kind, value.mode, value.target, value.size, value.sectors, value.entries);
    else if constexpr (std::is_same_v<Plain, Sector>)
        each(value.number, value.content);
    else if constexpr (std::is_same_v<Plain, Change>)
        each(value.kind, value.appends, value.allocates, value.call, value.node, value.content,
             value.position);
    else if constexpr (std::is_same_v<Plain, Naming>)
        each(value.names, value.replaces);
    else if constexpr (std::is_same_v<Plain, Sync>)
        each(value.kind, value.time, value.covers, value.node, value.range.first, value.range.end);
    else
        each(value.first, value.second);
}

struct FieldWriter {
    template <class... Values>
    void operator()(const Values&... values) {
        (put(values), ...);
    }
    template <class T>
    void put(const T& value) {
        if constexpr (std::is_scalar_v<T>) {
            message.add(static_cast<uint64_t>(value));
        } else if constexpr (std::is_same_v<T, std::string>) {
            message.add(value);
        } else if constexpr (requires { value.begin(); }) {
            put(value.size());
            for (const auto& element : value) put(element);
        } else {
            each_field(value, *this);
        }
    }

    MessageWriter message;
};

struct FieldReader {
    template <class... Values>
    void operator()(Values&... values) {
        (take(values), ...);
    }
    void take(std::map<std::string, NodeId>& entries) {
        std::vector<std::pair<std::string, NodeId>> list;
        take(list);
        entries.insert(list.begin(), list.end());
    }
    template <class T>
    void take(T& value) {
        if constexpr (std::is_scalar_v<T>) {
            value = static_cast<T>(message.number());
        } else if constexpr (std::is_same_v<T, std::string>) {
            value = message.text();
        } else if constexpr (requires { value.begin(); }) {
            value.resize(message.number());
            for (auto& element : value) take(element);
        } else {
            each_field(value, *this);
        }
    }

    MessageReader message;
};

uint32_t checksum_of_bytes(std::string_view bytes, uint32_t before = ~uint32_t{0}) {
    return crc32c(before, bytes.data(), bytes.size());
}

uint32_t checksum_of_contents(const SectorStore& store) {
    uint32_t checksum = 1;
    for (ContentId id = 1; id < store.size(); ++id)
        checksum = checksum_of_bytes(store[id], checksum);
    return checksum;
}

std::string description_of(const Recording& recording, FileModel model) {
    FieldWriter write;
    write(recording.store.sector_bytes(), checksum_of_contents(recording.store), model, recording);
    return write.message.bytes();
}

}  // namespace

uint32_t checksum_of(const Recording& recording, FileModel model) {
    return checksum_of_bytes(description_of(recording, model));
}

void save(const Recording& recording, FileModel model, const std::string& path) {
    const std::string description = description_of(recording, model);
    std::ofstream file(path, std::ios::binary);
    // It holds the content of files that may be private.
    std::error_code ignored;
    using std::filesystem::perms;
    std::filesystem::permissions(path, perms::owner_read | perms::owner_write, ignored);
    file << MessageWriter().add(description.size()).add(checksum_of_bytes(description)).bytes()
         << description;
    for (ContentId id = 1; id < recording.store.size(); ++id) file << recording.store[id];
    file.close();
    if (!file) throw_system_error(in_quotes(path) + " cannot be written");
}

std::pair<Recording, FileModel> load(const std::string& path) {
    std::ifstream file(path, std::ios::binary);
    if (!file)
        throw Failed(Errc::not_found, "there is no recording at " + in_quotes(path) +
                                          "; name the image directory of the run that reported "
                                          "the violation");
    const auto check = [&](bool is_intact) {
        if (!is_intact)
            throw Failed(Errc::corrupt, in_quotes(path) +
                                            " is incomplete or corrupt; run the "
                                            "test again");
    };
    const auto read = [&](std::string& bytes) {
        return !file.read(bytes.data(), static_cast<std::streamsize>(bytes.size())).fail();
    };
    std::string header(2 * sizeof(uint64_t), '\0');
    check(read(header));
    MessageReader numbers(header);
    const uint64_t length = numbers.number();
    check(length <= std::filesystem::file_size(path));
    std::string description(length, '\0');
    check(read(description) && checksum_of_bytes(description) == numbers.number());

    FieldReader take{MessageReader(description)};
    Recording recording(take.message.number());
    uint32_t contents = 0;
    FileModel model = {};
    take(contents, model, recording);
    for (std::string sector(recording.store.sector_bytes(), '\0'); read(sector);)
        recording.store.add(sector);
    check(checksum_of_contents(recording.store) == contents);
    return {std::move(recording), model};
}

}  // namespace cinnabar::crash::directory
