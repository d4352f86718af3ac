#include "backup/node_regions.hpp"

#include "log/log_core.hpp"
#include "node/manager.hpp"

namespace cinnabar::backup {

namespace {

node::Manager& manager_of(Node& node) {
    node::Manager& manager = node::Manager::behind(node);
    if (manager.is_forked())
        throw_error(Errc::forked, "the node was opened before fork: the child cannot back it up");
    if (node.log() == nullptr)
        throw_error(Errc::invalid_argument, "the node has no log, so there is nothing to back up");
    return manager;
}

// The name by which the file was opened may be relative to another working directory.
std::filesystem::path present_path_of(const os::File& file) {
    std::error_code error;
    const auto path =
        std::filesystem::read_symlink("/proc/self/fd/" + std::to_string(file.descriptor()), error);
    return os::is_same_file(os::status_of(path), file.status()) ? path : file.path();
}

}  // namespace

std::filesystem::path pool_path_of(Node& node) {
    const os::File file = value_of(LogCore::file_of(*manager_of(node).node_log().log()));
    std::filesystem::path path = present_path_of(file);
    if (!os::is_same_file(os::status_of(path), file.status()))
        throw_error(Errc::replaced, "the node's pool " + quoted(path) + " was removed or replaced");
    return path;
}

// A flush may wait for the checkpoints of all memories, so it comes before the first is held.
NodeRegions::NodeRegions(Node* node) {
    if (node == nullptr) return;
    const node::Participants& participants = manager_of(*node).participants();
    std::map<uint32_t, RecoverableMemory*> memories;  // By row.
    for (const ServiceId id : participants.ids())
        if (auto* const memory = dynamic_cast<RecoverableMemory*>(participants.find(id))) {
            value_of(memory->flush());
            memories[id.value - 1U] = memory;
        }
    for (const auto& [row, memory] : memories) {
        held_.push_back(std::make_unique<services::HeldRegions>(*memory));
        for (const os::OpenFile* open : held_.back()->files()) {
            const os::File& file = files_.emplace_back(open->descriptor(), open->path());
            entries_.push_back({row, file.size(), file.path()});
        }
    }
}

std::vector<Piece> NodeRegions::copy(const Point* last, PieceWriter& writer,
                                     const BulkRunner& runner) const {
    std::vector<Piece> pieces;
    for (uint32_t index = 0; index < files_.size(); ++index) {
        const os::File& file = files_[index];
        const uint64_t file_bytes = entries_[index].bytes;
        const auto read = [&](size_t item) {
            const uint64_t begin = item * kRegionPieceBytes;
            std::vector<std::byte> bytes(std::min(kRegionPieceBytes, file_bytes - begin));
            if (value_of(file.read(begin, bytes)) != bytes.size())
                throw_error(Errc::truncated, "the region " + quoted(file.path()) + " has shrunk");
            if (last != nullptr && item < last->of_region(index).size())
                if (const Piece& old = last->of_region(index)[item];
                    old.begin == begin && old.bytes == bytes.size() && old.hash == hash_of(bytes))
                    return CompressedPiece{old, {}};
            return compress({index, Piece::kOfRegion, begin, begin + bytes.size()}, bytes);
        };
        run_job(runner, "copying the region " + quoted(file.path()),
                (file_bytes + kRegionPieceBytes - 1) / kRegionPieceBytes, read,
                [&](size_t, const CompressedPiece& one) {
                    pieces.push_back(one.bytes.empty() ? one.piece : writer.add(one));
                });
    }
    return pieces;
}

}  // namespace cinnabar::backup
