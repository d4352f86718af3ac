// Pools that must not be opened: another member's, a copy, a corrupt one.
#include <sys/resource.h>

#include <future>
#include <sstream>

#include "cinnabar/copy.hpp"
#include "cinnabar/mirror.hpp"
#include "os/file.hpp"
#include "raft/fixture.hpp"

namespace cinnabar::raft_test {
namespace {

class RaftOpening : public RaftFixture {
  protected:
    static std::string marker(uint64_t group, uint64_t index) {
        return "<" + std::to_string(group) + "." + std::to_string(index) + ">";
    }
    // The groups 1 to 3 take turns, and get 200 entries each.
    void fill() {
        for (uint64_t index = 1; index <= 200; ++index)
            for (uint64_t group = 1; group <= 3; ++group)
                must(append(group, marker(group, index) + std::string(400, '.')));
    }
    // A second call undoes the first.
    void flip(const std::string& text) {
        std::fstream file(path_, std::ios::in | std::ios::out | std::ios::binary);
        std::ostringstream all;
        all << file.rdbuf();
        const size_t at = all.view().find(text) + text.size();
        file.seekp(static_cast<std::streamoff>(at));
        file.put(static_cast<char>(all.view().at(at) ^ 1));
    }
};

TEST_F(RaftOpening, AnotherMembersPoolIsRefused) {
    must(append(1, "before it has a name"));
    close();
    options_.member = "first\n";
    must(append(1, "after"));
    close();
    const auto other = RaftLog::open(path_, {.member = "second", .open = options_.open});
    EXPECT_EQ(code_of(other), Errc::wrong_member);
    EXPECT_TRUE(contains(message_of(other), "'first\\x0a', not to")) << message_of(other);
    options_.member = "";
    EXPECT_EQ(raft().member(), "first\n");
    expect_equal(raft(), model_);
}

TEST_F(RaftOpening, APoolInOtherUseIsRefusedAndLeftAlone) {
    for (const char* const name : {"orders", "raft"}) {
        std::filesystem::remove(path_);
        must(Log::create(path_, options_.create));
        {
            Log log = must(Log::open(path_));
            must(must(log.add_stream(name, Writers::many)).append(log_test::pattern(1, 10)));
        }
        EXPECT_EQ(code_of(RaftLog::open(path_)), Errc::invalid_argument) << name;
        const Log log = must(Log::open(path_));
        EXPECT_EQ(log.streams().size(), 1U);
        EXPECT_TRUE(log.services().empty());
    }
}

TEST_F(RaftOpening, TooFewSegmentsAreRefusedAndLeaveNoFile) {
    options_.create.segment_bytes = kMegabyte;
    EXPECT_EQ(code_of(RaftLog::open(path_, options_)), Errc::invalid_argument);
    EXPECT_FALSE(std::filesystem::exists(path_));
}

TEST_F(RaftOpening, ACopyIsRefusedUntilItIsAccepted) {
    must(write({Change::put(1, "vote", "a")}));
    close();
    must(copy_pool(path_, folder_ / "copy"));
    must(salvage_pool(path_, folder_ / "salvaged"));
    for (const char* const name : {"copy", "salvaged"}) {
        path_ = folder_ / name;
        for (int attempt = 0; attempt < 2; ++attempt)
            EXPECT_EQ(code_of(RaftLog::open(path_, options_)), Errc::copied) << name;
        must(RaftLog::open(path_, {.accept_copy = true}));
        expect_equal(raft(), model_);
        close();
    }
}

TEST_F(RaftOpening, APoolThatMustExistIsNotCreated) {
    options_.must_exist = true;
    EXPECT_EQ(code_of(RaftLog::open(path_, options_)), Errc::not_found);
    must(Log::create(path_, options_.create));
    EXPECT_EQ(code_of(RaftLog::open(path_, options_)), Errc::not_found);
    EXPECT_TRUE(must(Log::open(path_)).streams().empty());
    must(RaftLog::open(path_));
    must(append(1, "entry"));
}

TEST_F(RaftOpening, TheCallsOfTheLogCannotMakeItForget) {
    fill();
    close();
    must(copy_pool(path_, folder_ / "copy"));
    for (const auto& path : {path_, folder_ / "copy"}) {
        Log log = must(Log::open(path));
        Stream stream = must(log.stream("raft"));
        const ServiceId service = log.services().at(0).service;
        const std::vector<std::byte> note = log_test::pattern(1, 10);
        const Bytes record = note;
        EXPECT_EQ(code_of(stream.append(record)), Errc::invalid_argument);
        EXPECT_EQ(code_of(stream.append_batch({&record, 1})), Errc::invalid_argument);
        EXPECT_EQ(code_of(stream.begin_record()), Errc::invalid_argument);
        EXPECT_EQ(code_of(stream.truncate_after({})), Errc::invalid_argument);
        EXPECT_EQ(code_of(log.release(service, stream.durable())), Errc::invalid_argument);
        EXPECT_EQ(code_of(log.add_stream("other", Writers::one)), Errc::invalid_argument);
        EXPECT_EQ(code_of(log.add_service("raft", "other")), Errc::invalid_argument);
        EXPECT_EQ(code_of(log.remove_service(service)), Errc::pinned);
    }
    expect_equal(raft(), model_);
}

TEST_F(RaftOpening, AProgramsOwnPoolWithTheSameNamesStaysItsOwn) {
    must(Log::create(path_, options_.create));
    {
        Log log = must(Log::open(path_));
        must(must(log.add_stream("raft", Writers::many)).append(log_test::pattern(1, 10)));
        must(log.new_life(must(log.add_service("raft", "raft"))));
    }
    EXPECT_FALSE(RaftLog::open(path_));
    Log log = must(Log::open(path_));
    EXPECT_FALSE(RaftLog::is_in(log));
    must(must(log.stream("raft")).truncate_after({}));
}

TEST_F(RaftOpening, ADetachedMirrorIsACopyHoweverItComesBack) {
    const auto mirror = folder_ / "mirror", second = folder_ / "second";
    const std::vector<std::function<void()>> revivals = {
        [&] { must(repair_pool(mirror)); },
        [&] { must(set_mirror(mirror, {})); },
        [&] { must(set_mirror(mirror, second)); },
    };
    for (const auto& revive : revivals) {
        must(write({Change::put(1, "vote", "a")}));
        close();
        must(set_mirror(path_, mirror));
        must(repair_pool(path_));
        must(set_mirror(path_, {}));
        must(write({Change::put(1, "vote", "b")}));  // The pool itself is no copy.
        close();
        std::filesystem::remove(path_);
        revive();
        for (int attempt = 0; attempt < 2; ++attempt)
            EXPECT_EQ(code_of(RaftLog::open(mirror, options_)), Errc::copied);
        must(RaftLog::open(mirror, {.accept_copy = true}));
        EXPECT_EQ(must(must(RaftLog::open(mirror, options_)).get(1, "vote")), "a");
        for (const auto& file : {path_, mirror, second}) std::filesystem::remove(file);
    }
}

TEST_F(RaftOpening, TwoDetachedMirrorsThatArePairedAreACopy) {
    close();
    must(set_mirror(path_, folder_ / "one"));
    must(set_mirror(path_, folder_ / "two"));
    must(set_mirror(path_, {}));
    must(write({Change::put(1, "vote", "a")}));
    must(set_mirror(folder_ / "one", folder_ / "two"));
    EXPECT_EQ(code_of(RaftLog::open(folder_ / "two", options_)), Errc::copied);
}

TEST_F(RaftOpening, APoolThatIsProvedNewerThanItsMirrorIsNoCopy) {
    close();
    must(set_mirror(path_, folder_ / "mirror"));
    std::filesystem::copy_file(folder_ / "mirror", folder_ / "old");
    must(write({Change::put(1, "vote", "a")}));
    close();
    std::filesystem::rename(folder_ / "old", folder_ / "mirror");
    EXPECT_FALSE(must(repair_pool(path_)).rebuilt.empty());
    expect_equal(raft(), model_);
}

// Recovery shows no record after corruption at the end of the log, so the one before it is named.
TEST_F(RaftOpening, CorruptionNamesItsEntryAndNeverShortensTheLog) {
    fill();
    close();
    for (const auto& [group, index, name] : std::vector<std::tuple<int, int, std::string>>{
             {2, 1, "entry 2 of Raft group 2"},
             {2, 2, "entry 2 of Raft group 2"},
             {1, 100, "entry 100 of Raft group 1"},
             {3, 199, "the record after entry 199 of Raft group 2"},
             {3, 200, "the record after entry 200 of Raft group 2"}}) {
        flip(marker(static_cast<uint64_t>(group), static_cast<uint64_t>(index)));
        for (const bool is_read_only : {false, true}) {
            RaftOptions options = options_;
            options.open.read_only = is_read_only;
            const auto opened = RaftLog::open(path_, options);
            EXPECT_EQ(code_of(opened), Errc::corrupt);
            EXPECT_TRUE(contains(message_of(opened), name)) << message_of(opened);
        }
        flip(marker(static_cast<uint64_t>(group), static_cast<uint64_t>(index)));
    }
    expect_equal(raft(), model_);
}

TEST_F(RaftOpening, ASalvageWithAGapIsRefusedEvenIfCopiesAreAccepted) {
    fill();
    close();
    flip(marker(2, 50));
    must(salvage_pool(path_, folder_ / "salvaged"));
    const auto opened = RaftLog::open(folder_ / "salvaged", {.accept_copy = true});
    EXPECT_EQ(code_of(opened), Errc::gap);
    EXPECT_TRUE(contains(message_of(opened), "entry 50 of Raft group 2")) << message_of(opened);
}

TEST_F(RaftOpening, CorruptionAfterTheOpenIsNamedByReadsAndByTheRelocation) {
    fill();
    flip(marker(2, 50));
    const auto read = raft().entries(2, 1, 201);
    EXPECT_EQ(code_of(read), Errc::corrupt);
    EXPECT_TRUE(contains(message_of(read), "entry 50 of Raft group 2")) << message_of(read);
    Result<void> done;
    const std::string vote(5000, 'v');
    for (int i = 0; i < 5000 && done; ++i) done = write({Change::put(1, "vote", vote)});
    EXPECT_EQ(code_of(done), Errc::corrupt);
    EXPECT_TRUE(contains(message_of(done), "entry 50 of Raft group 2")) << message_of(done);
}

TEST_F(RaftOpening, CorruptionOfACompactedEntryStopsNoRunningMember) {
    options_.member = "a";
    must(write({Change::append(4, 1, 1, marker(4, 1) + "."), Change::compact_to(4, 1)}));
    must(write({Change::put(4, "vote", "a")}));
    fill();
    must(write({Change::compact_to(2, 100)}));
    flip(marker(4, 1));  // Its record also has the group's bounds.
    flip(marker(2, 50));
    churn(1);
    expect_model_also_after_reopening();
}

// A copy of the open pool is what a kill would leave.
TEST_F(RaftOpening, CorruptionOfTheLastVoteIsReported) {
    for (const Emulate medium : {Emulate::no, Emulate::cache_line})
        for (const bool is_async : {false, true}) {
            std::filesystem::remove(path_);
            options_.open.emulate = medium;
            const std::vector<Change> vote = {Change::put(1, "vote", "for the second.")};
            std::promise<void> durable;
            must(is_async ? raft().write_async(vote, [&](const auto&) { durable.set_value(); })
                          : raft().write(vote));
            if (is_async) durable.get_future().wait();
            std::filesystem::copy_file(path_, folder_ / "killed");
            close();
            std::filesystem::rename(folder_ / "killed", path_);
            flip("for the second");
            EXPECT_EQ(code_of(RaftLog::open(path_, options_)), Errc::corrupt) << is_async;
        }
}

TEST_F(RaftOpening, NoPoolIsCreatedBesideItsMirror) {
    options_.open.emulate = Emulate::no;
    close();
    must(set_mirror(path_, folder_ / "mirror"));
    must(write({Change::put(1, "vote", "a")}));
    close();
    EXPECT_TRUE(must(must(Log::open(path_)).check()).empty());
    std::filesystem::remove(path_);
    EXPECT_EQ(code_of(RaftLog::open(path_, options_)), Errc::not_found);
    EXPECT_FALSE(std::filesystem::exists(path_));
    must(RaftLog::open(folder_ / "another member", options_));
}

TEST_F(RaftOpening, ASearchForTheMirrorThatFailsCreatesNoPool) {
#ifdef __SANITIZE_ADDRESS__
    GTEST_SKIP() << "UndefinedBehaviorSanitizer needs a pipe to check a virtual call";
#endif
    options_.open.emulate = Emulate::no;
    close();
    must(set_mirror(path_, folder_ / "mirror"));
    std::filesystem::remove(path_);
    rlimit usual = {};
    ::getrlimit(RLIMIT_NOFILE, &usual);
    const auto first_free = static_cast<rlim_t>(os::Descriptor::open("/", O_RDONLY).get());
    for (const rlim_t spare : {0U, 1U}) {
        const rlimit few{first_free + spare, usual.rlim_max};
        ::setrlimit(RLIMIT_NOFILE, &few);
        const auto opened = RaftLog::open(path_, options_);
        ::setrlimit(RLIMIT_NOFILE, &usual);
        EXPECT_TRUE(contains(message_of(opened), "search for a mirror")) << message_of(opened);
        EXPECT_FALSE(std::filesystem::exists(path_));
    }
}

TEST_F(RaftOpening, TheSearchForAMirrorKeepsTheProgramsLocksOnOtherFiles) {
    const os::File database = must(os::File::open(folder_ / "database", O_RDWR | O_CREAT));
    must(database.resize(9 * kMegabyte));
    struct flock lock = {};
    lock.l_type = F_WRLCK;
    ASSERT_EQ(::fcntl(database.descriptor(), F_SETLK, &lock), 0);
    for (const char* name : {"second", "third"}) must(RaftLog::open(folder_ / name, options_));
    ASSERT_EQ(::fcntl(database.descriptor(), F_OFD_GETLK, &lock), 0);
    EXPECT_EQ(lock.l_type, F_WRLCK);
}

TEST_F(RaftOpening, AMemberGoesOnAndRestartsWhileItsArchiveIsAway) {
    options_.create.max_pool_bytes = 24 * kMegabyte;
    close();
    must(must(Log::open(path_)).set_archive(folder_ / "archive"));
    std::filesystem::rename(folder_ / "archive", folder_ / "away");
    churn(1);
    expect_model_also_after_reopening();
    const std::string vote(10'000, 'v');
    Result<void> done;
    for (int i = 0; i < 5000 && done; ++i) done = write({Change::put(1, "vote", vote)});
    EXPECT_TRUE(code_of(done) == Errc::full && contains(message_of(done), "archive"));
    std::filesystem::rename(folder_ / "away", folder_ / "archive");
    churn(0.1);
    expect_model_also_after_reopening();
}

TEST_F(RaftOpening, AReadOnlyOneWorksBesideTheWriter) {
    fill();
    RaftOptions options = options_;
    options.open.read_only = true;
    RaftLog second = must(RaftLog::open(path_, options));
    EXPECT_TRUE(RaftLog::is_in(second.log()));
    expect_equal(second, model_);
    EXPECT_EQ(code_of(second.write({})), Errc::read_only);
    EXPECT_EQ(code_of(RaftLog::open(path_, options_)), Errc::locked);
    EXPECT_EQ(code_of(RaftLog::open(folder_ / "missing", options)), Errc::not_found);
}

}  // namespace
}  // namespace cinnabar::raft_test
