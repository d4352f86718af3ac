#include "os/error.hpp"

#include <system_error>

#include "base/refused_resource.hpp"

namespace cinnabar::os {

namespace {

const char* advice(Errc code) {
    switch (code) {
        case Errc::not_found: return "; check the path";
        case Errc::permission: return "; check the permissions, or choose another location";
        case Errc::disk_full: return "; free some space";
        case Errc::cannot_map: return "; choose a file system that supports mmap";
        case Errc::no_memory: return kMemoryAdvice;
        case Errc::no_resource: return kDescriptorAdvice;
        default: return "";
    }
}

}  // namespace

Errc code_of(int number) {
    switch (number) {
        case ENOENT:
        case ENOTDIR: return Errc::not_found;
        case EACCES:
        case EPERM:
        case EROFS: return Errc::permission;
        case ENOSPC:
        case EDQUOT:
        case EFBIG: return Errc::disk_full;
        case ENOMEM: return Errc::no_memory;
        case EMFILE:
        case ENFILE: return Errc::no_resource;
        case ENODEV: return Errc::cannot_map;
        case EEXIST:
        case ENOTEMPTY: return Errc::already_exists;
        case ENAMETOOLONG:
        case ELOOP: return Errc::invalid_argument;
        default: return Errc::io;
    }
}

Error system_error(int number, const std::string& doing) {
    const Errc code = code_of(number);
    const char* remedy = advice(code);
    if (number == EFBIG) remedy = "; raise the limit of file size (ulimit -f)";
    if (number == EIO)
        remedy = "; repair the device or mount its file system again, and then retry";
    if (number == EROFS)
        remedy = "; choose another location, or mount it for writing (dmesg shows disk errors)";
    return Error{code, "cannot " + doing + ": " + std::generic_category().message(number) + remedy,
                 std::nullopt, std::nullopt};
}

tl::unexpected<Error> failed_to(const char* verb, const std::filesystem::path& path, int number) {
    return fail(system_error(number, verb + (" " + quoted(path))));
}

}  // namespace cinnabar::os
