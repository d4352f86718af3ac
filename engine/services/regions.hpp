// The files of a RecoverableMemory, and their mappings.
//
// A file has a header of 64 KiB, which starts with kRegionMagic and three 64-bit numbers: a random
// id, the region's size, and a generation. The checkpoint has kRegionMagic, and then the id and the
// generation of each file. The generation is 0 until a checkpoint has listed the file, and then
// counts truncations. It is written before the checkpoint, so it may be one ahead.
//
// Each file has a shared mapping. Unless stores are made in place, the program gets a second,
// private one, so its stores never reach the file. Errors are thrown.
#pragma once

#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "cinnabar/memory.hpp"
#include "services/folder.hpp"

namespace cinnabar::services {

inline constexpr std::string_view kRegionMagic = "cinnabar region1";

class Regions {
  public:
    // `checkpoint` is the state of the participant's last checkpoint.
    Regions(const MemoryOptions& options, std::optional<std::string_view> checkpoint);

    // These may be called by any thread.
    size_t count() const { return files_.size(); }
    std::span<char> view(size_t index) const { return files_[index].view; }
    uint64_t address_of(const void* pointer, size_t bytes) const;
    // The range in the program's view, and in the file. They throw `corrupt` if there is none.
    std::span<char> in_view(uint64_t address, uint64_t bytes) const;
    std::span<char> in_file(uint64_t address, uint64_t bytes) const;
    // In place: a range is durable after flush() and then drain().
    void flush(uint64_t address, uint64_t bytes) const;
    void drain() const;

    // These are for one truncation at a time.
    // Copies a list of changes to the files. Returns the sorted addresses of the pages that are
    // left for write_back() or sync().
    std::vector<uint64_t> store_in_files(std::string_view changes) const;
    void write_back(std::span<const uint64_t> pages) const;
    // Makes the files durable, and returns the state for the next checkpoint.
    std::string sync();
    // That checkpoint is durable.
    void confirm();

  private:
    struct Unmap {
        size_t bytes;
        void operator()(char* address) const;
    };
    using Mapping = std::unique_ptr<char, Unmap>;
    struct Listing {
        uint64_t id, generation;
    };
    struct File {
        OpenFile file;
        Listing listing = {};
        bool is_listed = false;
        bool is_persistent_memory = false;
        Mapping shared = {nullptr, {}}, copy = {nullptr, {}};
        std::span<char> view = {};

        uint64_t next_generation() const { return is_listed ? listing.generation + 1 : 0; }
    };

    File open_file(const RegionOptions& region, const std::optional<Listing>& listed) const;
    static void map(File& opened, uint64_t bytes, const MemoryOptions& options);
    const File& file_of(uint64_t address, uint64_t bytes) const;

    std::vector<File> files_;
};

}  // namespace cinnabar::services
