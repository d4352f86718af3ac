// Violations of a structure in a file, under libpmem's functions: a fix is tried over the file as
// it was, and so is a replay.
#include <fcntl.h>
#include <gtest/gtest.h>
#include <libpmem.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cinnabar/crash.hpp>
#include <csetjmp>
#include <csignal>
#include <filesystem>
#include <fstream>
#include <mutex>
#include <set>
#include <stdexcept>
#include <string>
#include <thread>

#include "crashkit/crash/folder.hpp"
#include "crashkit/mapped/record/foreign.hpp"

namespace kit_test {
namespace {

namespace crash = cinnabar::crash;

constexpr size_t kFileBytes = 16384;

// The whole file, mapped while this lives; made where it is not there.
class MappedWords {
  public:
    explicit MappedWords(const std::string& path) {
        const bool is_there = std::filesystem::exists(path);
        at_ = pmem_map_file(path.c_str(), is_there ? 0 : kFileBytes,
                            is_there ? 0 : PMEM_FILE_CREATE, 0600, &bytes_, nullptr);
        if (at_ == nullptr) throw std::runtime_error(pmem_errormsg());
    }
    ~MappedWords() { pmem_unmap(at_, bytes_); }
    MappedWords(const MappedWords&) = delete;
    MappedWords& operator=(const MappedWords&) = delete;

    uint64_t* words() const { return static_cast<uint64_t*>(at_); }

  private:
    void* at_ = nullptr;
    size_t bytes_ = 0;
};

// A count in the first line and a word in each that it counts, made durable together.
void append(uint64_t* words, uint64_t number) {
    words[0] = number;
    words[number * 8] = number;
    pmem_persist(words, kFileBytes);
}

crash::Test file_test(const std::string& path) {
    return {.workload =
                [path](crash::History& history) {
                    const MappedWords file(path);
                    for (uint64_t number = 1; number <= 3; ++number) {
                        const size_t operation = history.begin(std::to_string(number));
                        append(file.words(), number);
                        history.acknowledge(operation);
                    }
                },
            .recover =
                [](std::span<std::byte> image) {
                    const auto* words = reinterpret_cast<const uint64_t*>(image.data());
                    std::string lines;
                    for (uint64_t number = 1; number <= words[0]; ++number)
                        lines += std::to_string(words[number * 8]) + "\n";
                    return lines;
                },
            .check = crash::prefix_of_appends()};
}

TEST(FileReport, AFixIsTriedOverTheFileAsItWas) {
    const Folder folder;
    const std::string path = folder.file("words");
    const crash::Report report = crash::run_file(path, file_test(path)).value();
    ASSERT_FALSE(report.clean());
    const crash::Violation& first = report.violations[0];
    EXPECT_TRUE(first.order.starts_with("of the stores before pmem_persist by ")) << first.order;
    EXPECT_TRUE(first.order.ends_with(", offset 64 must be durable before offset 0"));
    EXPECT_EQ(first.fix, "with a flush and a fence between the two no violation is found");
}

TEST(FileReport, AReplayOverTheFileAsItWasIsTheKeptImage) {
    const Folder folder;
    const std::string path = folder.file("words");
    const crash::Test test = file_test(path);
    const crash::Options options{.image_folder = folder.path()};
    const crash::Report report = crash::run_file(path, test, options).value();
    ASSERT_FALSE(report.clean());
    const std::string& replay = report.violations[0].replay;
    const auto over_another = crash::image_of_file(path, test, replay);
    ASSERT_FALSE(over_another.has_value());
    EXPECT_NE(over_another.error().message.find("started from different file contents"),
              std::string::npos);
    std::filesystem::remove(path);
    const auto image = crash::image_of_file(path, test, replay);
    ASSERT_TRUE(image.has_value()) << image.error().message;
    const std::string kept = text_of_file(folder.file("violation-1.image"));
    EXPECT_TRUE(std::ranges::equal(std::as_bytes(std::span(kept)), *image));
}

// What stood in the file before counts as durable, and stands there again when a fix is tried.
TEST(FileReport, AFileThatIsThereIsPutBack) {
    const Folder folder;
    const std::string path = folder.file("words");
    const crash::Test test = file_test(path);
    crash::Test once = test;
    once.check = [](std::string_view, const crash::History&) { return std::string(); };
    (void)crash::run_file(path, once).value();
    crash::Test over = test;
    // Were the file not put back, the count would be 3 at the second run's start.
    over.workload = [&](crash::History& history) {
        const uint64_t count = static_cast<unsigned char>(text_of_file(path)[0]);
        if (count != 3) throw std::runtime_error("it begins with " + std::to_string(count));
        const MappedWords file(path);
        for (uint64_t number = 1; number <= 3; ++number)
            history.acknowledge(history.begin(std::to_string(number)));
        history.begin("4");
        append(file.words(), 4);
    };
    const crash::Report report = crash::run_file(path, over).value();
    ASSERT_EQ(report.violations.size(), 1u) << report.text();
    EXPECT_EQ(report.violations[0].fix,
              "with a flush and a fence between the two no violation is found")
        << report.text();
}

// What stood in a file that the workload removes is not in the one that it makes in its place, also
// where a file system gives it the same number again; nor is what was cut off.
TEST(FileReport, AFileThatIsMadeAnewBeginsWithZeros) {
    using Clear = std::function<void(const std::string& path)>;
    const Clear remove = [](const std::string& path) { std::filesystem::remove(path); };
    const Clear cut_off = [](const std::string& path) {
        std::filesystem::resize_file(path, 0);
        std::filesystem::resize_file(path, kFileBytes);
    };
    const Clear look_and_remove = [](const std::string& path) {
        const int file = ::open(path.c_str(), O_RDONLY | O_CLOEXEC);
        ::munmap(::mmap(nullptr, kFileBytes, PROT_READ, MAP_SHARED, file, 0), kFileBytes);
        ::close(file);
        std::filesystem::remove(path);
    };
    const std::string disk = std::filesystem::temp_directory_path();
    for (const auto& [in, clear] : {std::pair("/dev/shm", remove),
                                    {disk.c_str(), remove},
                                    {disk.c_str(), cut_off},
                                    {disk.c_str(), look_and_remove}}) {
        const Folder folder(in);
        const std::string path = folder.file("words");
        std::ofstream(path) << std::string(kFileBytes, 'x');
        crash::Test test = file_test(path);
        test.workload = [&, write = test.workload](crash::History& history) {
            clear(path);
            write(history);
        };
        const crash::Report report = crash::run_file(path, test).value();
        ASSERT_EQ(report.violations.size(), 1u) << report.text();
        EXPECT_EQ(report.violations[0].what,
                  "only the first 0 of 1 operations were recovered as appended, followed by '0'")
            << in;
    }
}

// One that is prepared under another name holds what it holds when it is mapped under its own;
// where it was mapped before, nobody knows what of it was made durable.
TEST(FileReport, AFileThatIsRenamedToItsName) {
    const Folder folder;
    const std::string path = folder.file("words");
    const auto prepare = [](const MappedWords& file) {
        file.words()[8] = 1;
        file.words()[0] = 1;
        pmem_persist(file.words(), kFileBytes);
    };
    crash::Test test = file_test(path);
    test.workload = [&](crash::History& history) {
        history.acknowledge(history.begin("1"));
        prepare(MappedWords(path + ".new"));
        std::filesystem::rename(path + ".new", path);
        const MappedWords file(path);
        pmem_persist(file.words(), kFileBytes);
    };
    const crash::Report renamed = crash::run_file(path, test).value();
    EXPECT_TRUE(renamed.clean()) << renamed.text();
    EXPECT_GE(renamed.crash_points, 1u);

    test.workload = [&](crash::History&) {
        const MappedWords file(path + ".new");
        prepare(file);
        std::filesystem::rename(path + ".new", path);
        pmem_persist(file.words(), kFileBytes);
    };
    const crash::Report mapped = crash::run_file(path, test).value();
    ASSERT_EQ(mapped.violations.size(), 1u) << mapped.text();
    EXPECT_EQ(mapped.violations[0].kind, crash::ViolationKind::misuse);
    EXPECT_NE(mapped.violations[0].what.find("was renamed after it was mapped"), std::string::npos);
}

// The name may be a link, also to a file that the workload makes.
TEST(FileReport, AFileToWhichALinkLeads) {
    const Folder folder;
    std::filesystem::create_symlink("second", folder.file("first"));
    std::filesystem::create_symlink(folder.file("words"), folder.file("second"));
    const std::string path = folder.file("first");
    for (const bool is_there : {false, true}) {
        EXPECT_EQ(std::filesystem::exists(path), is_there);
        if (is_there) std::ofstream(path) << std::string(kFileBytes, '\0');
        const crash::Report report = crash::run_file(path, file_test(path)).value();
        ASSERT_EQ(report.violations.size(), 1u) << report.text();
        EXPECT_EQ(report.violations[0].fix,
                  "with a flush and a fence between the two no violation is found");
    }
    for (const char* name : {"first", "second"})
        EXPECT_TRUE(std::filesystem::is_symlink(folder.file(name))) << name;
}

// What the caller stores through a mapping of its own is not forced because the workload makes one.
TEST(FileReport, AFileThatTheCallerHasMappedBefore) {
    const Folder folder;
    const std::string path = folder.file("words");
    const MappedWords before(path);
    before.words()[8] = 1;
    crash::Test test = file_test(path);
    test.workload = [&](crash::History& history) {
        const size_t operation = history.begin("1");
        before.words()[0] = 1;
        const MappedWords file(path);
        pmem_persist(&file.words()[8], sizeof(uint64_t));
        history.acknowledge(operation);
    };
    const crash::Report report = crash::run_file(path, test).value();
    ASSERT_EQ(report.violations.size(), 1u) << report.text();
    EXPECT_EQ(
        report.violations[0].what,
        "only the first 0 of 1 operations were recovered as appended, but 1 were acknowledged");
}

// One call may reach over mappings that show the file's pages in another order.
TEST(FileReport, PagesThatAreMappedOutOfOrder) {
    const Folder folder;
    const std::string path = folder.file("words");
    std::ofstream(path) << std::string(kFileBytes, '\0');
    constexpr size_t page = 4096;
    crash::Test test = file_test(path);
    test.workload = [&](crash::History& history) {
        const int file = ::open(path.c_str(), O_RDWR | O_CLOEXEC);
        constexpr int readable = PROT_READ | PROT_WRITE;
        void* at = ::mmap(nullptr, 2 * page, readable, MAP_SHARED, file, page);
        auto* second = static_cast<uint64_t*>(at);
        auto* first = second + page / sizeof *second;
        ASSERT_EQ(::mmap(first, page, readable, MAP_SHARED | MAP_FIXED, file, 0), first);
        for (uint64_t number = 1; number <= 3; ++number) {
            const size_t operation = history.begin(std::to_string(number));
            first[number * 8] = number;
            second[0] = number;
            pmem_persist(at, 2 * page);
            first[0] = number;
            pmem_persist(at, 2 * page);
            history.acknowledge(operation);
        }
        ::munmap(at, 2 * page);
        ::close(file);
    };
    const crash::Report report = crash::run_file(path, test).value();
    EXPECT_TRUE(report.clean()) << report.text();
    EXPECT_GE(report.crash_points, 6u);
}

// What lies between, and is another file's, is no part of it.
TEST(FileReport, APageOfAnotherFileBehindOneOfIts) {
    const Folder folder;
    const std::string path = folder.file("words");
    for (const char* name : {"words", "other"})
        std::ofstream(folder.file(name)) << std::string(kFileBytes, '\0');
    constexpr size_t page = 4096;
    crash::Test test = file_test(path);
    test.workload = [&](crash::History& history) {
        const int other = ::open(folder.file("other").c_str(), O_RDWR | O_CLOEXEC);
        const int file = ::open(path.c_str(), O_RDWR | O_CLOEXEC);
        constexpr int readable = PROT_READ | PROT_WRITE;
        void* both = ::mmap(nullptr, 2 * page, readable, MAP_SHARED, file, 0);
        void* behind = static_cast<std::byte*>(both) + page;
        ASSERT_EQ(::mmap(behind, page, readable, MAP_SHARED | MAP_FIXED, other, page), behind);
        const MappedWords whole(path);
        const size_t operation = history.begin("1");
        whole.words()[64 * 8] = 1;  // in the second page, which is not in `both`
        whole.words()[0] = 64;
        for (uint64_t number = 1; number < 64; ++number) whole.words()[number * 8] = 1;
        pmem_persist(both, 2 * page);
        history.acknowledge(operation);
        ::munmap(both, 2 * page);
        ::close(file);
        ::close(other);
    };
    test.check = [](std::string_view digest, const crash::History& history) {
        const bool is_there = digest.ends_with("\n1\n");
        return std::string(history.acknowledged_prefix() == 0 || is_there ? "" : "gone");
    };
    const crash::Report report = crash::run_file(path, test).value();
    EXPECT_FALSE(report.clean());
}

// A mapping that nobody can store through says nothing of what is forced.
TEST(FileReport, AFileThatTheCallerOnlyReads) {
    const Folder folder;
    const std::string path = folder.file("words");
    std::ofstream(path) << std::string(kFileBytes, '\0');
    const int file = ::open(path.c_str(), O_RDWR | O_CLOEXEC);
    void* before = ::mmap(nullptr, kFileBytes, PROT_READ, MAP_SHARED, file, 0);
    crash::Test test = file_test(path);
    test.workload = [&](crash::History& history) {
        const size_t operation = history.begin("1");
        const uint64_t one = 1;
        ASSERT_EQ(::pwrite(file, &one, sizeof one, 64), 8);
        ASSERT_EQ(::fsync(file), 0);
        const MappedWords mapped(path);
        mapped.words()[0] = 1;
        pmem_persist(mapped.words(), sizeof one);
        history.acknowledge(operation);
    };
    const crash::Report report = crash::run_file(path, test).value();
    EXPECT_TRUE(report.clean()) << report.text();
    ::munmap(before, kFileBytes);
    ::close(file);
}

// What a file holds when it is mapped is kept; where there is no memory for that, it is an error.
TEST(FileReport, AFileThatIsTooLargeToBeKept) {
#if defined(__SANITIZE_ADDRESS__)
    GTEST_SKIP() << "the sanitizer ends a program that asks for so much";
#else
    const Folder folder;
    const std::string path = folder.file("words");
    constexpr auto terabytes = int64_t{1} << 57;  // No address space is so large.
    crash::Test test = file_test(path);
    test.workload = [&](crash::History&) {
        const int file = ::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600);
        ASSERT_EQ(::ftruncate(file, terabytes), 0);
        void* at = ::mmap(nullptr, 4096, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
        pmem_persist(at, 8);
        ::munmap(at, 4096);
        ::close(file);
    };
    const auto report = crash::run_file(path, test);
    ASSERT_FALSE(report.has_value());
    EXPECT_EQ(report.error().message, "out of memory for the initial contents of '" + path + "'");
#endif
}

// What libpmem's functions and mmap are not, they do not become: places where a thread is
// cancelled.
TEST(FileReport, AThreadThatIsCancelledBehindItsCalls) {
    const Folder folder;
    const std::string path = folder.file("words");
    std::ofstream(path) << std::string(kFileBytes, '\0');
    struct Work {
        int file = -1;
        crash::History* history = nullptr;
        static void* run(void* work) {
            const auto& [file, history] = *static_cast<Work*>(work);
            const size_t operation = history->begin("1");
            ::pthread_cancel(::pthread_self());
            void* at = ::mmap(nullptr, kFileBytes, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
            auto* words = static_cast<uint64_t*>(at);
            words[8] = 1;
            pmem_persist(&words[8], sizeof *words);
            words[0] = 1;
            pmem_persist(words, sizeof *words);
            history->acknowledge(operation);
            ::pthread_testcancel();
            return nullptr;
        }
    };
    crash::Test test = file_test(path);
    test.workload = [&](crash::History& history) {
        Work work{::open(path.c_str(), O_RDWR | O_CLOEXEC), &history};
        pthread_t thread = {};
        void* result = nullptr;
        ASSERT_EQ(::pthread_create(&thread, nullptr, Work::run, &work), 0);
        ::pthread_join(thread, &result);
        EXPECT_EQ(result, PTHREAD_CANCELED);
        ::close(work.file);
    };
    // The workload's end is in another thread than its stores.
    const crash::Report report = crash::run_file(path, test).value();
    EXPECT_GE(report.crash_points, 2u) << report.text();
    for (const crash::Violation& violation : report.violations)
        EXPECT_EQ(violation.kind, crash::ViolationKind::misuse) << report.text();
}

// Two threads find the file at once: one of them begins the recording, and the other one does not.
TEST(FileReport, AFileThatTwoThreadsFindAtOnce) {
    const Folder folder;
    const std::string path = folder.file("words");
    const MappedWords file(path);
    crash::Recorder recorder([](const crash::Event&) {});
    crash::Foreign foreign(path, recorder);
    std::atomic<int> begun = 0, recording = 0;
    // Nor does a handler that asks meanwhile: it comes in later.
    static crash::Foreign* asked = nullptr;
    static const void* address = nullptr;
    asked = &foreign;
    address = file.words();
    const auto before = std::signal(SIGUSR1, [](int) { (void)asked->holds(address); });
    foreign.listen({.claim = [&] {
        ++begun;
        std::raise(SIGUSR1);
        ::usleep(100'000);
        return true;
    }});
    const auto find = [&] { recording += foreign.holds(file.words()) ? 1 : 0; };
    std::thread other(find);
    find();
    other.join();
    std::signal(SIGUSR1, before);
    EXPECT_EQ(begun, 1);
    EXPECT_EQ(recording, 1);
}

// While images are recovered and judged, other threads go their way, and may be waited for.
TEST(FileReport, WhatOtherThreadsDoElsewhereWaitsForNothing) {
    const Folder folder;
    const std::string path = folder.file("words");
    std::mutex model;
    std::atomic<bool> is_judging = false;
    uint64_t elsewhere = 0;
    crash::Test test = file_test(path);
    test.check = [&](std::string_view, const crash::History&) {
        is_judging = true;
        ::usleep(10000);
        const std::lock_guard locked(model);
        return std::string();
    };
    test.workload = [&](crash::History&) {
        std::thread other([&] {
            const std::lock_guard locked(model);
            while (!is_judging) ::usleep(100);
            pmem_persist(&elsewhere, sizeof elsewhere);
        });
        const MappedWords file(path);
        append(file.words(), 1);
        other.join();
    };
    const crash::Report report = crash::run_file(path, test).value();
    EXPECT_TRUE(report.clean()) << report.text();
    EXPECT_TRUE(is_judging);
}

sigjmp_buf behind_the_fault;

// A program may leave a copy by its signal's handler, as it does where a line cannot be read.
TEST(FileReport, ACopyThatEndsInAHandler) {
    const Folder folder;
    const std::string path = folder.file("words");
    void* unreadable = ::mmap(nullptr, 4096, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    ASSERT_NE(unreadable, MAP_FAILED);
    crash::Test test = file_test(path);
    bool has_come_back = false;
    test.workload = [&](crash::History& history) {
        std::thread([&] {
            const auto before =
                std::signal(SIGSEGV, [](int) { ::siglongjmp(behind_the_fault, 1); });
            const MappedWords file(path);
            if (sigsetjmp(behind_the_fault, 1) == 0)
                pmem_memcpy_persist(&file.words()[64], unreadable, 64);
            else
                has_come_back = true;
            std::signal(SIGSEGV, before);
            history.begin("1");
            append(file.words(), 1);
        }).join();
    };
    const crash::Report report = crash::run_file(path, test).value();
    EXPECT_TRUE(has_come_back);
    EXPECT_GE(report.crash_points, 1u) << report.text();
    ::munmap(unreadable, 4096);
}

void* unreadable_yet = nullptr;
uint64_t* elsewhere_in_the_file = nullptr;

// Or its handler makes the line readable, and something else durable, in another mapping.
TEST(FileReport, ACopyAmidstWhichAHandlerForcesAnotherMapping) {
    const Folder folder;
    const std::string path = folder.file("words");
    std::ofstream(path) << std::string(kFileBytes, '\0');
    unreadable_yet = ::mmap(nullptr, 4096, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    ASSERT_NE(unreadable_yet, MAP_FAILED);
    ASSERT_EQ(::mprotect(unreadable_yet, 4096, PROT_READ | PROT_WRITE), 0);
    *static_cast<uint64_t*>(unreadable_yet) = 1;
    ASSERT_EQ(::mprotect(unreadable_yet, 4096, PROT_NONE), 0);
    crash::Test test = file_test(path);
    test.workload = [&](crash::History& history) {
        const MappedWords one(path), other(path);
        uint64_t* words = std::min(one.words(), other.words());
        elsewhere_in_the_file = std::max(one.words(), other.words());
        const auto before = std::signal(SIGSEGV, [](int) {
            ::mprotect(unreadable_yet, 4096, PROT_READ);
            elsewhere_in_the_file[64] = 1;
            pmem_persist(&elsewhere_in_the_file[64], sizeof *elsewhere_in_the_file);
        });
        const size_t operation = history.begin("1");
        words[8] = 1;
        pmem_persist(&words[8], sizeof *words);
        pmem_memcpy_persist(words, unreadable_yet, sizeof *words);
        history.acknowledge(operation);
        std::signal(SIGSEGV, before);
    };
    const crash::Report report = crash::run_file(path, test, {.fixes_max = 0}).value();
    EXPECT_TRUE(report.clean()) << report.text();
    EXPECT_GE(report.crash_points, 3u);
    ::munmap(unreadable_yet, 4096);
}

// What is stored to the other one, and promised of it, is held against nothing.
TEST(FileReport, AFileThatAnotherTakesThePlaceOfIsMisuse) {
    for (const bool is_mapped : {true, false}) {
        const Folder folder;
        const std::string path = folder.file("words");
        crash::Test test = file_test(path);
        test.workload = [&](crash::History& history) {
            const auto add = [&](uint64_t number) {
                const MappedWords file(path);
                uint64_t* words = file.words();
                const size_t operation = history.begin(std::to_string(number));
                words[number * 8] = number;
                pmem_persist(&words[number * 8], sizeof *words);
                words[0] = number;
                pmem_persist(words, sizeof *words);
                history.acknowledge(operation);
            };
            for (const uint64_t number : {1, 2, 3}) add(number);
            std::filesystem::copy_file(path, path + ".new");
            std::filesystem::rename(path + ".new", path);
            if (is_mapped) add(4);
        };
        const crash::Report report = crash::run_file(path, test).value();
        ASSERT_EQ(report.violations.size(), 1u) << report.text();
        EXPECT_EQ(report.violations[0].kind, crash::ViolationKind::misuse);
        EXPECT_TRUE(report.violations[0].what.starts_with("another file replaced '" + path));
        EXPECT_GE(report.crash_points, 6u);
    }
}

bool is_locked_for_others(const std::string& path) {
    const pid_t child = ::fork();
    if (child == 0) {
        struct flock all = {};
        all.l_type = F_WRLCK;
        const int file = ::open(path.c_str(), O_RDWR | O_CLOEXEC);
        ::_Exit(file >= 0 && ::fcntl(file, F_SETLK, &all) == 0 ? 0 : 1);
    }
    int status = 0;
    ::waitpid(child, &status, 0);
    return status != 0;
}

// Whoever closes a file drops the locks that its process has of it.
TEST(FileReport, AFileThatIsMappedKeepsItsLocks) {
    const Folder folder;
    const std::string path = folder.file("words");
    std::ofstream(path) << std::string(kFileBytes, '\0');
    crash::Test test = file_test(path);
    bool is_locked = false;
    test.workload = [&](crash::History&) {
        const int file = ::open(path.c_str(), O_RDWR | O_CLOEXEC);
        struct flock all = {};
        all.l_type = F_WRLCK;
        ASSERT_EQ(::fcntl(file, F_SETLK, &all), 0);
        void* at = ::mmap(nullptr, kFileBytes, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
        is_locked = is_locked_for_others(path);
        pmem_persist(at, 8);
        ::munmap(at, kFileBytes);
        ::close(file);
    };
    EXPECT_TRUE(crash::run_file(path, test).value().clean());
    EXPECT_TRUE(is_locked);
}

// Puts another file in the place of each that is open under this path, and gives their numbers.
std::set<int> take_numbers_of(const std::string& path, int other) {
    std::set<int> numbers;
    std::error_code ignored;
    for (const auto& entry : std::filesystem::directory_iterator("/proc/self/fd"))
        if (std::filesystem::read_symlink(entry.path(), ignored) == path)
            numbers.insert(std::stoi(entry.path().filename()));
    for (const int number : numbers) EXPECT_EQ(::dup2(other, number), number);
    return numbers;
}

// A workload may close what it has not opened, and open files of its own in that place.
TEST(FileReport, ANumberThatIsAnothersByThenIsNotClosed) {
    const Folder folder;
    const std::string path = folder.file("words");
    const int other = ::open("/dev/null", O_RDWR | O_CLOEXEC);
    std::set<int> taken;
    crash::Test test = file_test(path);
    test.workload = [&](crash::History&) {
        const MappedWords file(path);
        append(file.words(), 1);
        std::filesystem::resize_file(path, 2 * kFileBytes);
        append(file.words(), 2);
        // From now on nobody looks whether the number is still the file's.
        taken = take_numbers_of(path, other);
    };
    const crash::Report report = crash::run_file(path, test, {.fixes_max = 0}).value();
    EXPECT_NE(report.text().find("the file size changed"), std::string::npos) << report.text();
    EXPECT_EQ(taken.size(), 1u);
    for (const int number : taken) EXPECT_EQ(::close(number), 0) << number;
    ::close(other);
}

// Which the workload makes longer each time that it runs.
TEST(FileReport, AFileThatIsPutBackIsAsLongAsItWas) {
    const Folder folder;
    const std::string path = folder.file("words");
    std::ofstream(path) << std::string(kFileBytes, '\0');
    crash::Test test = file_test(path);
    test.workload = [&](crash::History& history) {
        const auto bytes = std::filesystem::file_size(path);
        if (bytes != kFileBytes) throw std::runtime_error("it has " + std::to_string(bytes));
        std::filesystem::resize_file(path, 2 * kFileBytes);
        const MappedWords file(path);
        history.begin("1");
        append(file.words(), 1);
    };
    const crash::Report report = crash::run_file(path, test).value();
    ASSERT_EQ(report.violations.size(), 1u) << report.text();
    EXPECT_EQ(report.violations[0].fix,
              "with a flush and a fence between the two no violation is found")
        << report.text();
}

// A file of x's; and from when it says on, no file may have more than half of its bytes.
struct FileWithALimit {
    FileWithALimit() {
        std::ofstream(path) << std::string(kFileBytes, 'x');
        EXPECT_EQ(::getrlimit(RLIMIT_FSIZE, &before), 0);
        handler = ::signal(SIGXFSZ, SIG_IGN);
    }
    ~FileWithALimit() {
        ::setrlimit(RLIMIT_FSIZE, &before);
        ::signal(SIGXFSZ, handler);
    }
    void limit() const {
        const struct rlimit half = {kFileBytes / 2, before.rlim_max};
        ::setrlimit(RLIMIT_FSIZE, &half);
    }

    const Folder folder;
    const std::string path = folder.file("words");
    struct rlimit before = {};
    sighandler_t handler = SIG_DFL;
};

// Where it cannot be put back, for lack of space, what is there of it stays.
TEST(FileReport, AFileThatCannotBePutBackIsNotTakenAway) {
    const FileWithALimit file;
    crash::Test test = file_test(file.path);
    test.workload = [&](crash::History&) {
        const MappedWords mapped(file.path);
        auto* at = reinterpret_cast<char*>(mapped.words());
        at[0] = at[100] = at[kFileBytes - 1] = 'y';
        pmem_persist(at, kFileBytes);
        file.limit();
    };
    test.recover = [](std::span<std::byte> image) {
        return std::string(image[0] != image[100] ? "half" : "");
    };
    test.check = [](std::string_view digest, const crash::History&) { return std::string(digest); };
    const auto report = crash::run_file(file.path, test);
    ASSERT_EQ(report->violations.size(), 1u) << report->text();
    EXPECT_NE(report->violations[0].fix.find("words' cannot be written: "), std::string::npos)
        << report->text();
    std::string left(kFileBytes, 'x');
    left.back() = 'y';
    EXPECT_TRUE(text_of_file(file.path) == left);
}

// What the system refuses is no violation of the workload's, nor misuse.
TEST(FileReport, WithoutMemoryForImagesIsAnError) {
    const FileWithALimit file;
    crash::Test test = file_test(file.path);
    test.workload = [&](crash::History&) {
        const MappedWords mapped(file.path);
        file.limit();
        pmem_persist(mapped.words(), kFileBytes);
    };
    const auto report = crash::run_file(file.path, test);
    ASSERT_FALSE(report.has_value()) << report->text();
    EXPECT_EQ(report.error().code, cinnabar::Errc::io);
    EXPECT_TRUE(report.error().message.starts_with("cannot map memory for images: "));
}

}  // namespace
}  // namespace kit_test
