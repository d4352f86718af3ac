#include "pool/file/place.hpp"

#include "os/file_system.hpp"

namespace cinnabar::pool {

std::string why_no_pool(mode_t mode) {
    if (S_ISBLK(mode))
        return "is a block device, which cannot be a pool; make a file system on it, mount that "
               "(with -o dax on persistent memory), and name a file there";
    if (S_ISCHR(mode))
        return "is a device, but not a DAX device such as /dev/dax0.0; name one of those, or a "
               "regular file";
    return std::string(S_ISDIR(mode) ? "is a directory" : "is not a regular file") +
           "; a pool is one regular file, or a DAX device";
}

Result<void> check_place_for_file(const std::filesystem::path& path) {
    const auto status = os::status_of(path);
    if (status && (S_ISBLK(status->st_mode) || S_ISCHR(status->st_mode)))
        return fail(Errc::invalid_argument, quoted(path) + " " + why_no_pool(status->st_mode));
    const auto directory = os::File::open(path.parent_path() / ".", O_PATH | O_DIRECTORY);
    if (status || !directory) return {};
    if (os::is_same_file(directory->status(), os::status_of("/dev")))
        return fail(Errc::not_found,
                    "there is no device " + quoted(path) +
                        ", and a file in /dev would be lost at the next boot; list the DAX devices "
                        "with ndctl list or daxctl list, or choose another directory");
    if (os::file_system_of(directory->descriptor()).name == "hugetlbfs")
        return fail(Errc::cannot_map, quoted(path) + " " + kOnHugetlbfs);
    return {};
}

Result<void> check_place_for_folder(const std::filesystem::path& path) {
    const std::filesystem::path folder = path.has_filename() ? path : path.parent_path();
    if (os::status_of(folder) ||
        !os::is_same_file(os::status_of(folder.parent_path() / "."), os::status_of("/dev")))
        return {};
    return fail(Errc::invalid_argument,
                "a folder " + quoted(path) +
                    " in /dev would be lost at the next boot; mount the device, and name a folder "
                    "on it");
}

}  // namespace cinnabar::pool
