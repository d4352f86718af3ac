#include "rules.hpp"

#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <iostream>

namespace cinnabar::faults {
namespace {

constexpr ssize_t kRulePage = 4096;

void report_rule(const char* name, bool holds) {
    std::cout << "rule " << name << " " << holds << std::endl;
}

bool write_page(int file, char letter) {
    return ::pwrite(file, std::string(kRulePage, letter).data(), kRulePage, 0) == kRulePage;
}

char first_letter(int file) {
    alignas(kRulePage) std::array<char, kRulePage> page = {'?'};
    return ::pread(file, page.data(), page.size(), 0) < 0 ? '!' : page[0];
}

// An empty folder with the file "f". Its one page durably holds "o", or is only allocated.
class Scene {
  public:
    explicit Scene(Disk& disk, bool is_written = true) : disk_(disk) {
        Disk::clear();
        file = open("f", O_RDWR | O_CREAT);
        checked(is_written ? (write_page(file, 'o') ? 0 : -1) : ::fallocate(file, 0, 0, kRulePage),
                "fill");
        ::sync();
    }
    Scene(const Scene&) = delete;
    ~Scene() { close_all(); }

    static std::string path_of(const std::string& name) { return Disk::kFolder + ("/" + name); }
    int open(const std::string& name, int flags) {
        return opened_.emplace_back(checked(::open(path_of(name).c_str(), flags, 0600), name));
    }
    char* map(int descriptor, int protection) {
        mapping_ = ::mmap(nullptr, kRulePage, protection, MAP_SHARED, descriptor, 0);
        checked(mapping_ == MAP_FAILED ? -1 : 0, "mmap");
        return static_cast<char*>(mapping_);
    }

    // The call must fail, because the device does.
    void fail(const std::function<bool()>& succeeds) {
        disk_.fail_writes(Blocks::one_file, random_);
        if (succeeds()) throw std::runtime_error("a call has succeeded on a failing disk");
        Disk::heal();
    }
    void fail_a_sync() {
        fail([this] { return write_page(file, 'n') && ::fsync(file) == 0; });
    }

    void fail_power() {
        disk_.fail_power(
            random_, [] {}, [this] { close_all(); });
    }
    char survivor() {
        fail_power();
        return first_letter(open("f", O_RDONLY));
    }

    int file = -1;

  private:
    void close_all() {
        if (mapping_ != MAP_FAILED) ::munmap(mapping_, kRulePage);
        mapping_ = MAP_FAILED;
        for (const int descriptor : opened_) ::close(descriptor);
        opened_.clear();
    }

    Disk& disk_;
    Random random_{1};
    std::vector<int> opened_;
    void* mapping_ = MAP_FAILED;
};

void observe_a_full_disk(Scene scene) {
    constexpr off_t kStep = off_t{4} << 20;
    const int ballast = scene.open("ballast", O_RDWR | O_CREAT);
    off_t size = 0;
    while (::fallocate(ballast, 0, size, kStep) == 0) size += kStep;
    report_rule("fallocate_fails", errno == ENOSPC);
    checked(::ftruncate(ballast, size - kStep), "ftruncate");
    ::sync();
    const std::string bytes(3 * kStep, 'x');
    const off_t begin = ::lseek(scene.file, 100, SEEK_SET);
    ssize_t part = ::write(scene.file, bytes.data(), bytes.size());
    report_rule("full_disk_takes_a_part", part > 0 && part < std::ssize(bytes));
    report_rule("that_part_ends_with_a_page", (begin + part) % off_t{kRulePage} == 0);
    while (part > 0) part = ::write(scene.file, bytes.data(), bytes.size());
    report_rule("full_disk_refuses_the_rest", errno == ENOSPC);
    for (const int file : {ballast, scene.file}) checked(::ftruncate(file, 0), "ftruncate");
}

void observe_a_synchronous_write(Scene scene) {
    const int file = scene.open("f", O_WRONLY | O_DSYNC);
    scene.fail([&] { return ::write(file, "n", 1) == 1; });
    report_rule("failed_synchronous_write_is_readable", first_letter(scene.file) == 'n');
    report_rule("it_keeps_the_position", ::lseek(file, 0, SEEK_CUR) == 0);
}

void observe_descriptors(Scene scene) {
    const int other = scene.open("f", O_RDONLY), copy = ::dup(scene.file);
    scene.fail_a_sync();
    const bool has_error = ::fsync(other) != 0;
    report_rule("other_description_fails_once", has_error && ::fsync(other) == 0);
    report_rule("same_description_succeeds", ::fsync(copy) == 0);
    report_rule("later_description_succeeds", ::fsync(scene.open("f", O_RDWR)) == 0);
    ::close(copy);
}

void observe_an_eviction(Scene scene) {
    scene.fail_a_sync();
    report_rule("direct_read_shows_the_device",
                first_letter(scene.open("f", O_RDONLY | O_DIRECT)) == 'o');
    ::posix_fadvise(scene.file, 0, 0, POSIX_FADV_DONTNEED);
    report_rule("failed_data_can_vanish", first_letter(scene.file) == 'o');
}

void observe_a_mapped_page(Scene scene) {
    scene.fail_a_sync();
    const volatile char* const page = scene.map(scene.file, PROT_READ);
    const char before = page[0];
    ::posix_fadvise(scene.file, 0, 0, POSIX_FADV_DONTNEED);
    report_rule("mapped_page_stays", before == 'n' && page[0] == 'n');
}

bool survives_a_retry(Scene scene, bool stores) {
    scene.fail_a_sync();
    volatile char* const page = scene.map(scene.file, PROT_READ | PROT_WRITE);
    if (const char letter = page[1]; stores) page[1] = letter;
    checked(::fsync(scene.file), "fsync");
    return scene.survivor() == 'n';
}

bool survives_an_msync(Scene scene, int access) {
    write_page(scene.file, 'n');
    checked(::msync(scene.map(scene.open("f", access), PROT_READ), kRulePage, MS_SYNC), "msync");
    return scene.survivor() == 'n';
}

bool rename_survives(Scene scene, bool syncs_source) {
    std::filesystem::create_directory(Scene::path_of("to"));
    ::sync();
    std::filesystem::rename(Scene::path_of("f"), Scene::path_of("to/f"));
    if (syncs_source) checked(::fsync(scene.open(".", O_RDONLY)), "fsync");
    scene.fail_power();
    return std::filesystem::exists(Scene::path_of("to/f"));
}

}  // namespace

void observe_rules(Disk& disk) {
    observe_a_synchronous_write(Scene(disk));
    observe_descriptors(Scene(disk));
    observe_an_eviction(Scene(disk));
    observe_a_mapped_page(Scene(disk));
    report_rule("load_does_not_save_a_page", !survives_a_retry(Scene(disk), false));
    report_rule("store_saves_a_page", survives_a_retry(Scene(disk), true));
    report_rule("store_saves_a_preallocated_page", survives_a_retry(Scene(disk, false), true));
    report_rule("msync_syncs", survives_an_msync(Scene(disk), O_RDWR));
    report_rule("read_only_msync_does_not", !survives_an_msync(Scene(disk), O_RDONLY));
    report_rule("source_directory_commits_a_rename", rename_survives(Scene(disk), true));
    report_rule("unsynced_rename_is_lost", !rename_survives(Scene(disk), false));
    observe_a_full_disk(Scene(disk));
}

}  // namespace cinnabar::faults
