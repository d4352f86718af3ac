// Where the engines' files go: by free space, and a directory of the run's own that is removed.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "cinnabar/medium.hpp"
#include "cinnabar/result.hpp"

namespace cinnabar::bench {

inline constexpr uint64_t kAreaBytesMin = uint64_t{1} << 20;

struct MediumPlace {
    std::string directory;
    std::string file_system;
    uint64_t free_bytes = 0;
    uint64_t area_bytes = 0;  // of each engine
    std::string remark;       // why it is not what one would expect; empty: it is
};

// The area that each engine should have.
struct AreaWish {
    uint64_t memory_bytes = uint64_t{256} << 20;  // where it lies in memory
    uint64_t disk_bytes = uint64_t{64} << 20;
    bool exactly = false;           // no less will do; otherwise kAreaBytesMin does
    uint64_t beside_bytes = 0;      // what the engines' files take in all, beside the areas
    std::string option = "--area";  // of the command line, to ask for less; empty: there is none
};

// The name of the file system that holds a path ("tmpfs", "ext4"), "unknown" for one without a
// name here.
std::string file_system_of(const std::string& path);
bool is_memory(const std::string& file_system);

// Where a run's files may go: the directory that the user has given, or else memory and then the
// temporary folders. The current folder is never chosen.
std::vector<std::string> usual_directories(const std::string& given = {});
// The same for files that must be on a disk. It is empty where there is only memory.
std::vector<std::string> usual_disk_directories(const std::string& given = {});

struct Room {
    uint64_t free_bytes = 0;    // and for tmpfs no more than the memory that is left here
    uint64_t usable_bytes = 0;  // by a run: the machine has other work
};
Result<Room> room_at(const std::string& directory);

// Chooses among `directories` the first in which `engines` engines have the area they like, else
// the one that allows the largest; and one in memory, however small the areas, rather than one on a
// disk. The place says in its remark where it is not what the wish was.
// Errors: disk_full, naming every directory with its room and the area for which there is room;
// not_found, permission if there is but one directory.
Result<MediumPlace> choose_place(const std::vector<std::string>& directories, unsigned engines,
                                 const AreaWish& wish);

// A new directory of the run's own, which the destructor removes. The constructors throw Error.
class Scratch {
  public:
    explicit Scratch(MediumPlace place);
    // Chooses a place with room for so many files.
    Scratch(const std::vector<std::string>& directories, unsigned files, uint64_t bytes_of_each);
    Scratch(const Scratch&) = delete;
    Scratch& operator=(const Scratch&) = delete;
    ~Scratch();

    const MediumPlace& place() const { return place_; }
    const std::string& path() const { return path_; }  // It is absolute.
    std::string operator/(const std::string& name) const { return path_ + "/" + name; }
    // Unless the user has chosen, pools in memory emulate persistent memory.
    Emulate emulate(std::optional<Emulate> chosen = {}) const {
        return chosen.value_or(is_memory(place_.file_system) ? Emulate::cache_line : Emulate::no);
    }

  private:
    const MediumPlace place_;
    std::string path_;
};

}  // namespace cinnabar::bench
