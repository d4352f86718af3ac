// A change of owner under the kinds of filter that services and sandboxes have.
#include "os/sandbox.hpp"

#include <grp.h>
#include <gtest/gtest.h>
#include <linux/capability.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <sched.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <cstddef>
#include <cstdlib>
#include <string>
#include <tuple>
#include <vector>

#include "os/ownership.hpp"

namespace cinnabar::os {
namespace {

struct Rule {
    uint32_t call;
    uint32_t answer;
};
constexpr Rule kKillsForOwner = {SYS_fchown, SECCOMP_RET_KILL_PROCESS};
constexpr Rule kKillsForChild = {SYS_clone, SECCOMP_RET_KILL_PROCESS};
constexpr Rule kLacksClone3 = {SYS_clone3, SECCOMP_RET_ERRNO | ENOSYS};
constexpr int kChanged = 10, kRefused = 11, kBroken = 12;

void install_filter(const std::vector<Rule>& rules, bool no_new_privileges = true) {
    std::vector<sock_filter> program = {
        {BPF_LD | BPF_W | BPF_ABS, 0, 0, offsetof(seccomp_data, nr)}};
    for (const Rule& rule : rules) {
        program.push_back({BPF_JMP | BPF_JEQ | BPF_K, 0, 1, rule.call});
        program.push_back({BPF_RET | BPF_K, 0, 0, rule.answer});
    }
    program.push_back({BPF_RET | BPF_K, 0, 0, SECCOMP_RET_ALLOW});
    const sock_fprog filter = {static_cast<uint16_t>(program.size()), program.data()};
    if ((no_new_privileges && ::prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0) ||
        ::prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter) != 0)
        ::_exit(kBroken);
}

void keep_only_the_capability_to_change_owners() {
    __user_cap_header_struct header{_LINUX_CAPABILITY_VERSION_3, 0};
    const __user_cap_data_struct sets[2] = {{1U << CAP_CHOWN, 1U << CAP_CHOWN, 0}, {}};
    if (::syscall(SYS_capset, &header, sets) != 0) ::_exit(kBroken);
}

// Only the child returns, and this process ends with its code.
void go_on_in_child() {
    int status = 0;
    if (const pid_t child = ::fork(); child != 0)
        ::_exit(::waitpid(child, &status, 0) > 0 && WIFEXITED(status) ? WEXITSTATUS(status)
                                                                      : kBroken);
}

bool enter_container() {
    if (::unshare(CLONE_NEWPID | CLONE_NEWNS) != 0) return false;
    go_on_in_child();
    return ::mount(nullptr, "/", nullptr, MS_REC | MS_PRIVATE, nullptr) == 0 &&
           ::mount("proc", "/proc", "proc", 0, nullptr) == 0;
}

[[noreturn]] void give_file_to(uid_t user, Need need = Need::has_substitute) {
    const int file = ::memfd_create("owned", 0);
    const int result = change_owner(file, user, static_cast<gid_t>(-1), need);
    if (result != 0) ::_exit(errno == EPERM ? kRefused : kBroken);
    struct stat status = {};
    ::_exit(::fstat(file, &status) == 0 && status.st_uid == user ? kChanged : kBroken);
}

class Sandbox : public testing::Test {
  protected:
    void SetUp() override {
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__) || !defined(__x86_64__)
        GTEST_SKIP() << "sanitizers and emulators do not support filters";
#endif
        if (::geteuid() != 0 || ::prctl(PR_GET_SECCOMP) != 0)
            GTEST_SKIP() << "it needs root, and no filter of the caller's";
        ::unsetenv("INVOCATION_ID");
        ::unsetenv("CINNABAR_PRIVILEGED_CALLS");
    }

    static void expect(int outcome, const std::vector<Rule>& rules, uid_t user = 4711) {
        EXPECT_EXIT((install_filter(rules), give_file_to(user)), testing::ExitedWithCode(outcome),
                    "");
    }
};

TEST_F(Sandbox, AFileGetsItsOwnerWhereTheFilterAllowsThat) {
    expect(kChanged, {});
    expect(kRefused, {kKillsForOwner});
}

TEST_F(Sandbox, AServiceOfSystemdNeedsNoClone3) {
    ::setenv("INVOCATION_ID", "1", 1);
    expect(kChanged, {kLacksClone3});
    expect(kRefused, {kLacksClone3, kKillsForOwner});
}

TEST_F(Sandbox, AFilterAgainstChildrenKillsNoProcess) {
    expect(kRefused, {kLacksClone3, kKillsForChild, kKillsForOwner});
    ::setenv("CINNABAR_PRIVILEGED_CALLS", "1", 1);
    expect(kChanged, {kLacksClone3, kKillsForChild});
}

// Flatpak's filter refuses clone3 too, and allows both clone and fchown.
TEST_F(Sandbox, AnEssentialCallIsTriedWithoutClone3) {
    EXPECT_EXIT((install_filter({kLacksClone3}), give_file_to(4711, Need::essential)),
                testing::ExitedWithCode(kChanged), "");
    EXPECT_EXIT(
        (install_filter({kLacksClone3, kKillsForOwner}), give_file_to(4711, Need::essential)),
        testing::ExitedWithCode(kRefused), "");
}

TEST_F(Sandbox, TheSubstituteGivesTheRightsOfAnOwnerAndAGroup) {
    std::string path = "/var/tmp/cinnabar-shared.XXXXXX";
    const int file = ::mkstemp(path.data());
    EXPECT_EXIT((install_filter({kKillsForOwner}), set_ownership({file, path}, {4711, 4712, 0640}),
                 ::_exit(0)),
                testing::ExitedWithCode(0), "");
    const bool has_list = ::fgetxattr(file, "system.posix_acl_access", nullptr, 0) > 0;
    const auto exit_with_rights_of = [&](uid_t user, gid_t group) {
        if (::setgroups(0, nullptr) != 0 || ::setgid(group) != 0 || ::setuid(user) != 0)
            ::_exit(kBroken);
        ::_exit((::access(path.c_str(), R_OK) == 0 ? R_OK : 0) |
                (::access(path.c_str(), W_OK) == 0 ? W_OK : 0));
    };
    if (has_list) {
        EXPECT_EXIT(exit_with_rights_of(4711, 99), testing::ExitedWithCode(R_OK | W_OK), "");
        EXPECT_EXIT(exit_with_rights_of(99, 4712), testing::ExitedWithCode(R_OK), "");
        EXPECT_EXIT(exit_with_rights_of(99, 0), testing::ExitedWithCode(0), "");
        const Ownership intended = ownership_of(path).value();
        EXPECT_EQ(std::tuple(intended.user, intended.group, intended.mode, intended.acl),
                  std::tuple(4711U, 4712U, 0640U, ""));
        // The same entries on the file of another user do not name its owner.
        EXPECT_EQ(::fchown(file, 99, 99), 0);
        EXPECT_EQ(ownership_of(path).value().user, 99U);
    }
    ::unlink(path.c_str());
    ::close(file);
    if (!has_list) GTEST_SKIP() << "/var/tmp has no access control lists";
}

TEST_F(Sandbox, NoChildIsStartedForAnOwnerThatStays) {
    expect(kChanged, {{SYS_clone3, SECCOMP_RET_KILL_PROCESS}, kKillsForChild, kKillsForOwner}, 0);
}

// systemd installs a filter, and then drops the capability that this needs.
TEST_F(Sandbox, AFilterThatTheProcessCouldNotHaveInstalledMayKillToo) {
    if (std::system("unshare --mount true") != 0) GTEST_SKIP() << "it needs CAP_SYS_ADMIN";
    for (const bool kills : {false, true})
        EXPECT_EXIT(
            {
                install_filter({kLacksClone3}, false);
                if (kills) install_filter({kKillsForOwner}, false);
                keep_only_the_capability_to_change_owners();
                give_file_to(4711);
            },
            testing::ExitedWithCode(kills ? kRefused : kChanged), "");
}

TEST_F(Sandbox, OneTrialServesAllFiles) {
    EXPECT_EXIT(
        {
            install_filter({});
            if (change_owner(::memfd_create("first", 0), 4711, 4711, Need::essential) != 0)
                ::_exit(kBroken);
            install_filter({{SYS_clone3, SECCOMP_RET_KILL_PROCESS}, kKillsForChild});
            give_file_to(4711);
        },
        testing::ExitedWithCode(kChanged), "");
}

TEST_F(Sandbox, AContainerChangesTheOwnerUnlessAFilterForbidsIt) {
    if (std::system("unshare --pid --fork --mount-proc true") != 0)
        GTEST_SKIP() << "it needs namespaces";
    struct Case {
        std::vector<Rule> of_first_process;
        std::vector<Rule> of_its_child;
        int outcome;
    };
    for (const Case& one : {Case{{}, {}, kChanged}, Case{{kKillsForOwner}, {}, kRefused},
                            Case{{}, {kKillsForChild, kKillsForOwner}, kRefused}})
        EXPECT_EXIT(
            {
                if (!enter_container()) ::_exit(kBroken);
                install_filter({kLacksClone3});
                install_filter(one.of_first_process);
                go_on_in_child();
                if (!one.of_its_child.empty()) install_filter(one.of_its_child);
                give_file_to(4711);
            },
            testing::ExitedWithCode(one.outcome), "");
}

}  // namespace
}  // namespace cinnabar::os
