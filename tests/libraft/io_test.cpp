// The raft_io, driven directly. Several cases come from bug reports of libraft's own store.
#include <sys/syscall.h>
#include <sys/wait.h>

#include <algorithm>
#include <atomic>
#include <fstream>
#include <random>
#include <set>

#include "backend.hpp"
#include "cinnabar/copy.hpp"
#include "cinnabar/raft.hpp"
#include "full_suite.hpp"
#include "test_program.hpp"

namespace cinnabar::libraft {

namespace {

namespace fs = std::filesystem;

enum class Disk { working, slow, has_waiter, failing };
std::atomic<Disk> disk = Disk::working;

}  // namespace

// It takes the place of the system's, also for the library.
// NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name)
extern "C" int msync(void* address, size_t length, int flags) {
    if (Disk slow = Disk::slow; disk.compare_exchange_strong(slow, Disk::has_waiter))
        while (disk == Disk::has_waiter) ::usleep(100);
    if (disk != Disk::failing)
        return static_cast<int>(::syscall(SYS_msync, address, length, flags));
    errno = EIO;
    return -1;
}

namespace {

std::vector<Entry> entries(size_t count, raft_term term = 1, size_t bytes = 5) {
    std::vector<Entry> result;
    result.reserve(count);
    for (size_t i = 0; i < count; ++i) result.push_back({term, std::string(bytes, char('a' + i))});
    return result;
}

class RaftIo : public testing::Test {
  public:
    RaftIo() {
        std::string name = fs::temp_directory_path() / "cinnabar-libraft.XXXXXX";
        folder = ::mkdtemp(name.data());
        options.pool_bytes = options.max_pool_bytes = 8 << 20;
        options.segment_bytes = 64 << 10;
    }
    ~RaftIo() override {
        backend.reset();
        fs::remove_all(folder);
    }

    int open(raft_id id = 1) {
        backend.reset();
        return backend.emplace(folder, options, id).open_status();
    }
    State restart() {
        open();
        return backend->load();
    }
    void expect_refusal(int status, const std::string& words, raft_id id = 1) {
        open(id);
        State state;
        EXPECT_EQ(backend->load(state), status);
        EXPECT_NE(backend->message().find(words), std::string::npos) << backend->message();
        EXPECT_NE(std::string(backend->io.errmsg).find(words), std::string::npos);
        backend.reset();
    }
    // Runs the steps on a started backend in a process that is then killed.
    void run_and_kill(const std::function<void()>& steps) {
        backend.reset();
        const pid_t child = ::fork();
        if (child == 0) {
            EXPECT_NO_THROW((restart(), steps()));
            HasFailure() ? std::_Exit(1) : void(::raise(SIGKILL));
        }
        int status = 0;
        ASSERT_EQ(::waitpid(child, &status, 0), child);
        ASSERT_TRUE(WIFSIGNALED(status) && WTERMSIG(status) == SIGKILL);
    }
    int status() { return cnb_libraft_status(&backend->io, nullptr); }
    std::set<std::string> files() const {
        std::set<std::string> names;
        for (const auto& file : fs::directory_iterator(folder))
            names.insert(file.path().filename());
        return names;
    }

    fs::path folder;
    cnb_libraft_options options = {};
    std::optional<Backend> backend;
};

// --- Terms, votes and configurations ------------------------------------------------------------

TEST_F(RaftIo, BootstrapsOnceAndKeepsTheVoteWithItsTerm) {
    EXPECT_EQ(restart(), State());
    run_and_kill([&] {
        open();
        raft_io* const io = &backend->io;
        const Configuration configuration;
        EXPECT_EQ(io->recover(io, &configuration), RAFT_INVALID);
        EXPECT_EQ(io->bootstrap(io, &configuration), 0);
        EXPECT_EQ(io->bootstrap(io, &configuration), RAFT_CANTBOOTSTRAP);
        io->set_term(io, 4);
        io->set_vote(io, 7);
    });
    const State state = restart();
    EXPECT_EQ(std::pair(state.term, state.vote), std::pair(4ULL, 7ULL));
    ASSERT_EQ(state.entries.size(), 1U);
    EXPECT_EQ(state.entries[0].type, RAFT_CHANGE);
    backend->io.set_term(&backend->io, 5);
    EXPECT_EQ(restart().vote, 0U);
    EXPECT_EQ(files(), (std::set<std::string>{"metadata1", "raft.pool"}));
}

TEST_F(RaftIo, RecoversAfterASnapshotWithoutEntries) {
    const Configuration configuration;
    restart();
    backend->wait(backend->put({50, 3, "state"}, 0));
    EXPECT_EQ(backend->io.recover(&backend->io, &configuration), RAFT_BUSY);
    open();
    ASSERT_EQ(backend->io.recover(&backend->io, &configuration), 0);
    const State state = restart();
    ASSERT_EQ(state.last_index(), 51U);
    EXPECT_EQ(state.entries.back().term, 3U);
    EXPECT_EQ(state.entries.back().type, RAFT_CHANGE);
}

// --- Refusals -----------------------------------------------------------------------------------

TEST_F(RaftIo, RefusesAnotherMembersFolderAndPool) {
    restart();
    expect_refusal(RAFT_BADID, "folder belongs to member 1", 2);
    fs::remove(folder / "metadata1");
    expect_refusal(RAFT_BADID, "libraft 1", 2);
    EXPECT_EQ(files(), std::set<std::string>{"raft.pool"});
    EXPECT_EQ(open(), 0);
    EXPECT_EQ(Backend(folder, options).open_status(), RAFT_BUSY);
}

TEST_F(RaftIo, RefusesAFolderOfLibraftsOwnStore) {
    for (const std::string name : {"metadata1", "metadata2", "open-3", "snapshot-1-2-3.meta",
                                   "0000000000000001-0000000000000001"}) {
        std::ofstream(folder / name) << std::string(32, '\1');
        expect_refusal(RAFT_INVALID, "libraft's own file '" + name);
        EXPECT_EQ(files(), std::set{name});
        fs::remove(folder / name);
    }
}

TEST_F(RaftIo, LibraftsOwnStoreRefusesOurFolder) {
    restart();
    backend->io.set_term(&backend->io, 2);
    raft_uv_transport transport = {};
    init_transport(transport, backend->loop);
    raft_io own = {};
    ASSERT_EQ(raft_uv_init(&own, &backend->loop, folder.c_str(), &transport), 0);
    EXPECT_EQ(own.init(&own, 1, "127.0.0.1:1"), RAFT_MALFORMED);
    raft_uv_close(&own);
    raft_uv_tcp_close(&transport);
    EXPECT_EQ(restart().term, 2U);
}

TEST_F(RaftIo, RefusesAPoolThatIsLostOrCopied) {
    restart();
    backend.reset();
    const fs::path pool = folder / "raft.pool", original = folder / "original";
    fs::rename(pool, original);
    expect_refusal(RAFT_NOTFOUND, "has lost its pool");
    ASSERT_TRUE(Log::create(pool, {.pool_bytes = 8 << 20, .segment_bytes = 64 << 10}));
    expect_refusal(RAFT_NOTFOUND, "has lost its pool");
    fs::remove(pool);
    ASSERT_TRUE(copy_pool(original, pool));
    expect_refusal(RAFT_INVALID, "may have forgotten a vote");
    options.accept_copy = 1;
    EXPECT_EQ(open(), 0);
}

TEST_F(RaftIo, RefusesOtherValuesInThePool) {
    const auto put = [&](const char* key, const char* value) {
        backend.reset();
        auto log = RaftLog::open(folder / "raft.pool", {.create = {8 << 20, 64 << 10}});
        ASSERT_TRUE(log->write(std::vector{RaftChange::put(0, key, value)}));
    };
    put("CurrentTerm", "3");
    expect_refusal(RAFT_INVALID, "another Raft library");
    put("libraft.format", "2");
    expect_refusal(RAFT_MALFORMED, "a later version");
    put("libraft.format", "1");
    put("libraft.snapshot", "short");
    expect_refusal(RAFT_CORRUPT, "'libraft.snapshot'");
    put("libraft.vote", "short");
    expect_refusal(RAFT_CORRUPT, "'libraft.vote'");
}

TEST_F(RaftIo, HasMetrics) {
    restart();
    char* text = nullptr;
    ASSERT_EQ(cnb_libraft_metrics(&backend->io, &text), 0);
    EXPECT_NE(std::string(text).find("\ncinnabar_raft_live_max_bytes "), std::string::npos);
    std::free(text);  // NOLINT(cppcoreguidelines-no-malloc)
    EXPECT_EQ(cnb_libraft_metrics(&backend->io, nullptr), RAFT_INVALID);
    EXPECT_EQ(cnb_libraft_metrics(nullptr, &text), RAFT_INVALID);
}

TEST_F(RaftIo, RefusesBadArguments) {
    restart();
    raft_io io = {};
    raft_uv_transport transport = {};
    init_transport(transport, backend->loop);
    const auto init = [&](const std::string& path, const cnb_libraft_options* stated) {
        return cnb_libraft_init(&io, &backend->loop, path.c_str(), &transport, stated);
    };
    EXPECT_EQ(init("", nullptr), RAFT_INVALID);
    EXPECT_EQ(init(folder, &options), RAFT_INVALID);  // Its size is 0.
    EXPECT_EQ(init(std::string(2000, 'x'), nullptr), RAFT_NAMETOOLONG);
    EXPECT_EQ(cnb_libraft_status(&io, nullptr), RAFT_INVALID);
    cnb_libraft_close(&io);
    raft_uv_tcp_close(&transport);
    EXPECT_EQ(Backend(folder / "missing", options).open_status(), RAFT_NOTFOUND);
    backend->wait(backend->put({50, 3, "state"}, 0));
    EXPECT_EQ(backend->io.truncate(&backend->io, 50), RAFT_INVALID);
}

// --- Snapshots and crashes ----------------------------------------------------------------------

// canonical/raft 199 and 218: "last entry on disk is behind last snapshot's index".
TEST_F(RaftIo, EntriesAfterALeadersSnapshotSurviveAKill) {
    run_and_kill([&] {
        backend->append(entries(9));
        backend->put({3072, 2, "state"}, 0);
        backend->wait(backend->append(entries(3, 2)));
    });
    EXPECT_EQ(restart(), (State{0, 0, {3072, 2, "state"}, 3073, entries(3, 2)}));
}

// canonical/raft 264: after a kill, entries before a snapshot were taken for those after it.
TEST_F(RaftIo, EntriesBeforeASnapshotKeepTheirIndexesAfterAKill) {
    run_and_kill([&] {
        backend->wait(backend->append(entries(9)));
        backend->wait(backend->put({9, 1, "state"}, 100));
    });
    EXPECT_EQ(restart(), (State{0, 0, {9, 1, "state"}, 1, entries(9)}));
}

// canonical/raft 372 and 435: a truncation during a snapshot was forgotten.
TEST_F(RaftIo, TruncatesWhileASnapshotIsWritten) {
    restart();
    backend->wait(backend->append(entries(9)));
    const Status& put = backend->put({4, 1, "state"}, 0);
    backend->run_once();
    backend->io.truncate(&backend->io, 6);
    backend->wait(backend->append(entries(1, 2)));
    backend->wait(put);
    EXPECT_EQ(restart(), (State{0, 0, {4, 1, "state"}, 5, {{1, "eeeee"}, {2, "aaaaa"}}}));
}

// The first file is what a crash before the removal of the old snapshot leaves. The second is from
// a crash before the compaction or the reset.
TEST_F(RaftIo, SnapshotFilesThatThePoolDoesNotNameAreRemoved) {
    restart();
    backend->wait(backend->append(entries(9)));
    backend->wait(backend->put({2, 1, "old"}, 0));
    backend->wait(backend->put({8, 1, "new"}, 0));
    backend.reset();
    const std::set<std::string> expected = {"cinnabar-snapshot-2", "metadata1", "raft.pool"};
    EXPECT_EQ(files(), expected);
    std::ofstream(folder / "cinnabar-snapshot-1") << "old";
    std::ofstream(folder / "cinnabar-snapshot-3") << "newer";
    EXPECT_EQ(restart(), (State{0, 0, {8, 1, "new"}, 9, {{1, "iiiii"}}}));
    EXPECT_EQ(files(), expected);
}

// dqlite 283 and 309: a member did not start again after its disk had been full.
TEST_F(RaftIo, ASnapshotWaitsForSpaceOnTheDisk) {
    const auto put_into_full_disk = [&]() -> const Status& {
        fs::create_symlink("/dev/full", folder / "cinnabar-snapshot-1");
        const Status& put = backend->put({8, 1, "state"}, 0);
        backend->run_until([&] { return !backend->reports.empty(); });
        EXPECT_EQ(backend->reports.at(0).first, RAFT_NOSPACE);
        return put;
    };
    run_and_kill([&] {
        backend->wait(backend->append(entries(9)));
        put_into_full_disk();
    });
    EXPECT_EQ(restart(), (State{.entries = entries(9)}));
    EXPECT_EQ(backend->wait(put_into_full_disk()), 0);  // The failure has removed the link.
    EXPECT_EQ(status(), 0);
    EXPECT_EQ(restart().snapshot.data, "state");
}

TEST_F(RaftIo, ACorruptSnapshotIsNeitherSentNorLoaded) {
    restart();
    backend->wait(backend->put({8, 1, "state"}, 0));
    const fs::path file = folder / "cinnabar-snapshot-1";
    std::ofstream(file) << "slate";
    EXPECT_EQ(backend->get(), (Snapshot{8, 1, ""}));
    EXPECT_EQ(status(), RAFT_CORRUPT);
    expect_refusal(RAFT_CORRUPT, "index 8 has the wrong checksum");
    fs::resize_file(file, 0);
    expect_refusal(RAFT_CORRUPT, "index 8 has the wrong size");
    fs::remove(file);
    expect_refusal(RAFT_NOTFOUND, "cinnabar-snapshot-1");
}

// --- Waiting and stopping -----------------------------------------------------------------------

TEST_F(RaftIo, TheLoopRunsWhileAnAppendWaitsForTheDisk) {
    restart();
    disk = Disk::slow;
    const Status& append = backend->append(entries(1));
    backend->run_until([] { return disk == Disk::has_waiter; });
    const Status& second = backend->append(entries(1));
    for (int i = 0; i < 100; ++i) backend->run_once();
    EXPECT_FALSE(append);
    disk = Disk::working;
    EXPECT_EQ(backend->wait(second), 0);
    EXPECT_EQ(append, 0);
}

TEST_F(RaftIo, AFailedSyncStopsTheMember) {
    for (const bool is_vote : {false, true}) {
        restart();
        disk = Disk::failing;
        if (is_vote) {
            EXPECT_EQ(backend->io.set_term(&backend->io, 2), 0);
        }
        const Status& append = backend->append(entries(1));
        backend->run_until([&] { return status() != 0; });
        disk = Disk::working;
        EXPECT_EQ(status(), RAFT_IOERR);
        backend->close();
        EXPECT_EQ(append, RAFT_CANCELED);
    }
    restart();
    EXPECT_EQ(backend->wait(backend->append(entries(1))), 0);
}

TEST_F(RaftIo, AppendsWaitInAFullPoolUntilASnapshotFreesSpace) {
    for (const raft_index covered : {100U, 190U}) {  // The pool holds about 145 of the entries.
        const raft_index base = restart().last_index();
        if (base != 0) backend->wait(backend->put({base, 1, "all"}, 0));
        const Status& append = backend->append(entries(200, 1, 8192));
        backend->run_until([&] { return status() == RAFT_NOSPACE; });
        backend->io.set_term(&backend->io, covered);
        EXPECT_FALSE(append);
        EXPECT_NE(backend->message().find("group 0 holds"), std::string::npos);
        EXPECT_EQ(backend->wait(backend->put({base + covered, 1, "state"}, 1000)), 0);
        EXPECT_EQ(append, 0);
        EXPECT_EQ(status(), 0);
        const std::vector<Entry> all = entries(200, 1, 8192);
        EXPECT_EQ(restart(), (State{covered,
                                    0,
                                    {base + covered, 1, "state"},
                                    base + covered + 1,
                                    {all.begin() + static_cast<int>(covered), all.end()}}));
    }
}

TEST_F(RaftIo, AnAppendThatIsReplacedWaitsForItsReplacement) {
    restart();
    const Status& first = backend->append(entries(200, 1, 8192));
    backend->io.truncate(&backend->io, 1);
    const Status& second = backend->append(entries(200, 1, 8192));
    backend->run_until([&] { return status() == RAFT_NOSPACE; });
    backend->close();
    EXPECT_EQ(first, RAFT_CANCELED);
    EXPECT_EQ(second, RAFT_CANCELED);
}

TEST_F(RaftIo, AMemberThatHasStoppedSendsAndCompletesNothing) {
    restart();
    const Status& append = backend->append(entries(1, 1, kRaftEntryBytesMax + 1));
    EXPECT_EQ(status(), RAFT_TOOBIG);
    EXPECT_EQ(backend->io.set_term(&backend->io, 9), 0);
    Status sent;
    raft_io_send request = {&sent, nullptr};
    const raft_message message = {};
    const auto done = [](raft_io_send* send, int code) {
        *static_cast<Status*>(send->data) = code;
    };
    EXPECT_EQ(backend->io.send(&backend->io, &request, &message, done), 0);
    EXPECT_EQ(backend->wait(sent), RAFT_NOCONNECTION);
    EXPECT_FALSE(append);
    EXPECT_EQ(backend->reports.size(), 1U);
    EXPECT_EQ(restart(), State());
}

// --- Random sequences ---------------------------------------------------------------------------

// Makes the requests that libraft can make, without waiting for them, and applies them to a model.
class Sequence {
  public:
    Sequence(Backend& backend, State& model, std::mt19937_64& random)
        : backend_(backend), model_(model), random_(random) {}

    void run(unsigned steps) {
        for (; steps > 0; --steps) {
            const uint64_t choice = below(20),
                           uncovered = model_.last_index() - model_.snapshot.index;
            if (choice < 2 && uncovered != 0) truncate(model_.last_index() - below(uncovered));
            if (choice < 10) append();
            if (choice >= 10 && choice < 13 && (put_ == nullptr || *put_)) snapshot(choice == 10);
            if (choice == 13 && put_ != nullptr && *put_) {
                EXPECT_EQ(backend_.get(), model_.snapshot);
            }
            if (choice == 14 && !appends_.empty()) backend_.wait(*appends_.back());
            if (choice > 14) backend_.run_once();
        }
        append();
        backend_.wait(*appends_.back());
        if (put_ != nullptr) backend_.wait(*put_);
        std::erase_if(backend_.completed,
                      [&](const Status* one) { return std::ranges::count(appends_, one) == 0; });
        EXPECT_EQ(backend_.completed, appends_);
    }

  private:
    uint64_t below(uint64_t end) { return random_() % end; }
    void next_term() { backend_.io.set_term(&backend_.io, ++model_.term); }

    void append() {
        std::vector<Entry> added(1 + below(4));
        for (Entry& entry : added)
            entry = {model_.term, std::string(below(5) == 0 ? 0 : below(3000), char(random_())),
                     unsigned(1 + below(3))};
        model_.entries.insert(model_.entries.end(), added.begin(), added.end());
        EXPECT_EQ(backend_.io.truncate(&backend_.io, model_.last_index() + 1), 0);
        appends_.push_back(&backend_.append(added));
    }

    void truncate(raft_index index) {
        next_term();
        model_.entries.resize(index - model_.first_index);
        EXPECT_EQ(backend_.io.truncate(&backend_.io, index), 0);
    }

    void snapshot(bool is_from_leader) {
        const uint64_t uncovered = model_.last_index() - model_.snapshot.index;
        if (uncovered == 0) return;
        const raft_index index = model_.snapshot.index + 1 + below(uncovered + 9 * is_from_leader);
        if (is_from_leader) {
            next_term();
            model_.entries.clear();
            model_.first_index = index + 1;
        }
        const raft_term term =
            is_from_leader ? model_.term : model_.entries[index - model_.first_index].term;
        model_.snapshot = {index, term, std::string(below(10'000), char(random_()))};
        put_ = &backend_.put(model_.snapshot, is_from_leader ? 0 : unsigned(below(10)));
    }

    Backend& backend_;
    State& model_;
    std::mt19937_64& random_;
    std::vector<const Status*> appends_;
    const Status* put_ = nullptr;
};

TEST_F(RaftIo, RandomSequencesMatchAModel) {
    const char* const stated = std::getenv("CINNABAR_TEST_SEED");
    const uint64_t seed = stated != nullptr ? std::stoull(stated) : std::random_device()();
    std::cout << "seed " << seed << std::endl;
    std::mt19937_64 random(seed);
    options.max_pool_bytes = 0;
    State model = restart();
    backend->io.set_term(&backend->io, model.term = 1);
    for (int round = 0; round < (is_full_suite() ? 500 : 20); ++round) {
        Sequence(*backend, model, random).run(static_cast<unsigned>(random() % 150));
        options.emulate = random() % 2 == 0;
        const State loaded = restart();
        // The store may keep any number of the entries that the snapshot covers.
        ASSERT_GE(loaded.first_index, model.first_index);
        ASSERT_LE(loaded.first_index, model.snapshot.index + 1);
        model.entries.erase(model.entries.begin(),
                            model.entries.begin() + int(loaded.first_index - model.first_index));
        model.first_index = loaded.first_index;
        ASSERT_TRUE(loaded == model) << "round " << round;
    }
}

// --- The format ---------------------------------------------------------------------------------

// With CINNABAR_KEEP_GOLDEN=FILE, the test writes such an archive for a later format.
TEST_F(RaftIo, ReadsTheGoldenFolder) {
    const std::vector<Entry> log = {
        {2, "kept"}, {3, "", RAFT_BARRIER}, {3, "configuration", RAFT_CHANGE}};
    const auto tar = [&](const std::string& verb, const std::string& archive) {
        const std::string command = "tar -C '" + folder.string() + "' " + verb + " '" + archive;
        return std::system((command + "' .").c_str());  // NOLINT(cert-env33-c)
    };
    if (const char* const archive = std::getenv("CINNABAR_KEEP_GOLDEN")) {
        restart();
        backend->io.set_term(&backend->io, 3);
        backend->io.set_vote(&backend->io, 7);
        backend->append(entries(4));
        backend->wait(backend->append(log));
        backend->wait(backend->put({5, 2, "the golden state"}, 1));
        backend.reset();
        ASSERT_EQ(tar("--owner=0 --group=0 --numeric-owner -cJf", archive), 0);
    } else {
        ASSERT_EQ(tar("-xJf", in_source_tree("tests/libraft/libraft-1.tar.xz")), 0);
    }
    EXPECT_EQ(restart(), (State{3, 7, {5, 2, "the golden state"}, 5, log}));
    EXPECT_EQ(backend->wait(backend->append(entries(1, 3))), 0);
}

}  // namespace

}  // namespace cinnabar::libraft
