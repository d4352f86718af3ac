// Linked with the plugin's objects, this breaks the rule that the variable MUTANT names.
#include <cstdlib>
#include <filesystem>
#include <utility>

#include "cinnabar/log.hpp"

namespace {

bool is_mutant(const std::string& name) {
    const char* const chosen = std::getenv("MUTANT");
    return chosen != nullptr && chosen == name;
}

thread_local std::string just_renamed;

}  // namespace

namespace cinnabar::mutant {

Result<void> real_force(Stream* self, Lsn lsn) __asm__("__real__ZN8cinnabar6Stream5forceENS_3LsnE");
Result<void> force(Stream* self, Lsn lsn) __asm__("__wrap__ZN8cinnabar6Stream5forceENS_3LsnE");
int real_rename(const char* from, const char* to) __asm__("__real_rename");
int rename(const char* from, const char* to) __asm__("__wrap_rename");
int real_fsync(int descriptor) __asm__("__real_fsync");
int fsync(int descriptor) __asm__("__wrap_fsync");

Result<void> force(Stream* self, Lsn lsn) {
    return is_mutant("force") ? Result<void>() : real_force(self, lsn);
}

int rename(const char* from, const char* to) {
    just_renamed = std::filesystem::path(to).filename();
    return real_rename(from, to);
}

int fsync(int descriptor) {
    const auto path = std::filesystem::read_symlink("/proc/self/fd/" + std::to_string(descriptor));
    const std::string renamed = std::exchange(just_renamed, {});
    const char* rule = "";
    if (renamed == "CURRENT") rule = "current";
    if (renamed.empty() && is_directory(path)) rule = "deletion";
    return is_mutant(rule) ? 0 : real_fsync(descriptor);
}

}  // namespace cinnabar::mutant
