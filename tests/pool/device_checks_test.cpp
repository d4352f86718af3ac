// Pools under a libpmemobj that cannot check their device. This program replaces pmemobj_open, and
// refuses a pool with those features in the ways of PMDK 2.1 and of builds without ndctl.
#include "pool/pmemobj/device_checks.hpp"

#include <dlfcn.h>
#include <libpmemobj.h>

#include "fixture.hpp"
#include "pool/pmemobj/checksum.hpp"

namespace {

struct Refusal {
    int number;
    const char* words;
};
constexpr Refusal kRefusals[] = {
    {0, "Unsafe shutdown count is not supported for this source"},
    {EINVAL, "unsafe to continue due to unknown incompat features: 0x4"},
    {ENOTSUP, "checking the pool file for bad blocks failed"}};

const Refusal* refusal = nullptr;
bool refuses_every_pool = false;
bool has_refused = false;
bool has_files_in_memory = true;

using Header = std::array<std::byte, 4096>;
Header header_in(const std::filesystem::path& path) {
    return cinnabar::pool::read_at<Header>(path, 0);
}

template <class Function>
Function* real(Function*, const char* name) {
    return reinterpret_cast<Function*>(::dlsym(RTLD_NEXT, name));
}

}  // namespace

extern "C" PMEMobjpool* pmemobj_open(const char* path, const char* layout) {
    has_refused = refusal != nullptr &&
                  (refuses_every_pool || cinnabar::pool::has_device_checks(header_in(path)));
    if (!has_refused) return real(pmemobj_open, "pmemobj_open")(path, layout);
    errno = refusal->number;
    return nullptr;
}

extern "C" const char* pmemobj_errormsg() {
    const int number = errno;
    const char* const words = real(pmemobj_errormsg, "pmemobj_errormsg")();
    errno = number;
    return has_refused ? refusal->words : words;
}

extern "C" int memfd_create(const char* name, unsigned flags) noexcept {
    if (has_files_in_memory) return real(memfd_create, "memfd_create")(name, flags);
    errno = ENOSYS;
    return -1;
}

namespace cinnabar::pool {
namespace {

class DeviceChecks : public PoolTest {
  protected:
    void SetUp() override {
        PoolTest::SetUp();
        if (IsSkipped()) return;
        refusal = &kRefusals[0];
        refuses_every_pool = false;
        has_files_in_memory = true;
        make();
        if (!tracks_shutdowns(header_in(path_))) GTEST_SKIP() << "this libpmemobj lacks ndctl";
    }

    void leave_open_on_another_device() {
        ShutdownState state = shutdown_state_without_count(true);
        state[0] = std::byte{7};
        put_checksum(state, state.size());
        write_at(path_, kShutdownStateRange.offset_bytes, state);
    }
};
INSTANTIATE_TEST_SUITE_P(Pool, DeviceChecks, kPlaces, place_name);

TEST_P(DeviceChecks, StayInAPoolThatOtherLibrariesHaveChanged) {
    const Header before = header_in(path_);
    size_t streams = 0;
    for (const Refusal& each : kRefusals) {
        refusal = &each;
        Pool pool = open();
        EXPECT_EQ(open_error().code, Errc::locked);
        ASSERT_TRUE(pool.add_stream("s" + std::to_string(streams++), false));
        ASSERT_TRUE(pool.close());
        EXPECT_EQ(open({.read_only = true}).streams().size(), streams);
    }
    EXPECT_TRUE(header_in(path_) == before);
    refusal = nullptr;
    EXPECT_EQ(open().streams().size(), streams);
}

TEST_P(DeviceChecks, AreRemovedWhereThereAreNoFilesInMemory) {
    has_files_in_memory = false;
    EXPECT_TRUE(open({.read_only = true}).streams().empty());
    EXPECT_TRUE(has_device_checks(header_in(path_)));
    ASSERT_TRUE(open().add_stream("s", false));
    EXPECT_FALSE(has_device_checks(header_in(path_)));
    refusal = nullptr;
    EXPECT_EQ(open().streams().size(), 1U);
}

TEST_P(DeviceChecks, AKillIsNoUnsafeShutdown) {
    const Outcome killed = in_child([&]() -> Result<void> {
        const Pool pool = open();
        ::raise(SIGKILL);
        return {};
    });
    ASSERT_EQ(killed.signal, SIGKILL);
    EXPECT_NE(header_in(path_)[kOpenFlagOffset], std::byte{0});
    refusal = nullptr;
    EXPECT_FALSE(open({.read_only = true}).had_unsafe_shutdown());
    refusal = &kRefusals[0];
    EXPECT_FALSE(open().had_unsafe_shutdown());
}

TEST_P(DeviceChecks, APoolThatWasOpenOnAnotherDeviceWaitsForTheOperator) {
    for (const bool has_copy : {true, false}) {
        has_files_in_memory = has_copy;
        leave_open_on_another_device();
        EXPECT_EQ(open_error().code, Errc::unsafe_shutdown);
        EXPECT_TRUE(open({.read_only = true}).had_unsafe_shutdown());
        EXPECT_TRUE(open({.accept_unsafe_shutdown = true}).had_unsafe_shutdown());
        EXPECT_FALSE(open().had_unsafe_shutdown());
    }
}

TEST_P(DeviceChecks, HideNoCorruptionOfTheHeader) {
    flip_bit(path_, offsetof(PmemobjHeader, created), 0);
    EXPECT_EQ(open_error().code, Errc::corrupt);
}

TEST_P(DeviceChecks, AnUnknownRefusalIsNoCorruption) {
    constexpr Refusal kUnknown = {EINVAL, "a reason of a later release"};
    refusal = &kUnknown;
    refuses_every_pool = true;
    const Error error = open_error();
    EXPECT_EQ(error.code, Errc::unsupported_version);
    EXPECT_TRUE(contains(error.message, kUnknown.words)) << error.message;
}

}  // namespace
}  // namespace cinnabar::pool
