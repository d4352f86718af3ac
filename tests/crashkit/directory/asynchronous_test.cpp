// Linux AIO, with the exact states that each order of submissions and completions allows.
#include <linux/aio_abi.h>
#include <poll.h>
#include <sys/eventfd.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include <array>
#include <atomic>
#include <deque>
#include <thread>
#include <vector>

#include "crashkit/directory/fixture.hpp"

namespace cinnabar::crash::test {
namespace {

constexpr size_t kDirectBytes = 4096;

// Submits requests for the file "f". Each write stores one letter at the start of a block.
class Submitter {
  public:
    explicit Submitter(int flags) : file(open_file("f", flags)) {
        must(::syscall(SYS_io_setup, 4, &context_));
    }

    iocb* write(char letter, int64_t block) {
        iocb* request = request_for(IOCB_CMD_PWRITE);
        blocks_.emplace_back().bytes[0] = letter;
        request->aio_buf = reinterpret_cast<uint64_t>(&blocks_.back());
        request->aio_nbytes = kDirectBytes;
        request->aio_offset = block * static_cast<int64_t>(kDirectBytes);
        return request;
    }
    iocb* sync() { return request_for(IOCB_CMD_FDSYNC); }

    void submit(std::vector<iocb*> requests) const {
        must(::syscall(SYS_io_submit, context_, requests.size(), requests.data()));
    }
    void collect(size_t count) const {
        std::vector<io_event> events(count);
        must(::syscall(SYS_io_getevents, context_, count, count, events.data(), nullptr));
    }

    const int file;

  private:
    struct alignas(kDirectBytes) Block {
        std::array<char, kDirectBytes> bytes = {};
    };

    iocb* request_for(uint16_t code) {
        iocb& request = requests_.emplace_back();
        request.aio_lio_opcode = code;
        request.aio_fildes = static_cast<uint32_t>(file);
        return &request;
    }

    aio_context_t context_ = 0;
    std::deque<iocb> requests_;
    std::deque<Block> blocks_;
};

iocb* reporting_to(int event, iocb* request) {
    request->aio_flags = IOCB_FLAG_RESFD;
    request->aio_resfd = static_cast<uint32_t>(event);
    return request;
}

void wait_for(int event) {
    pollfd readable{event, POLLIN, 0};
    must(::poll(&readable, 1, -1));
}

// A state is the first letter of each block.
class Asynchronous : public DirectoryTest {
  protected:
    void SetUp() override {
        DirectoryTest::SetUp();
        options.sector_bytes = kDirectBytes;
        recover = [](const std::string& image) {
            const std::string content = content_of(fs::path(image) / "f");
            std::string letters;
            for (size_t at = 0; at < content.size(); at += kDirectBytes)
                letters += content[at] == '\0' ? '.' : content[at];
            return letters;
        };
    }

    States states_after(int flags, const std::function<void(Submitter&)>& workload) const {
        given("f", std::string(2 * kDirectBytes, '\0'));
        return states_of([&] {
            Submitter aio(flags);
            workload(aio);
        });
    }
};

TEST_F(Asynchronous, ASyncCoversOnlyEarlierSubmissions) {
    const auto workload = [](Submitter& aio) {
        aio.submit({aio.write('X', 0), aio.write('Z', 2)});
        aio.submit({aio.write('Y', 1), aio.sync()});
        aio.collect(4);
    };
    EXPECT_EQ(states_after(0, workload), (States{"X.Z", "XYZ"}));
}

TEST_F(Asynchronous, ASyncCountsWhenItsCompletionIsCollected) {
    const auto workload = [](Submitter& aio) {
        aio.submit({aio.write('X', 0)});
        aio.submit({aio.sync()});
        aio.collect(1);
    };
    EXPECT_EQ(states_after(0, workload), (States{"..", "X."}));
}

TEST_F(Asynchronous, ASyncCoversOnlyTheDirectWritesThatWereCollected) {
    for (const bool syncs_all : {false, true})
        for (const bool syncs_again : {false, true}) {
            const auto workload = [&](Submitter& aio) {
                const auto sync = [&] { must(syncs_all ? ::syncfs(aio.file) : ::fsync(aio.file)); };
                aio.submit({aio.write('X', 0)});
                aio.submit({aio.write('Y', 1)});
                aio.collect(1);
                sync();
                aio.collect(1);
                if (syncs_again) sync();
            };
            EXPECT_EQ(states_after(O_DIRECT, workload),
                      syncs_again ? States{"XY"} : (States{"X.", "XY"}));
        }
}

TEST_F(Asynchronous, ARemarkSaysWhyASyncDidNotHelp) {
    given("f", std::string(kDirectBytes, '\0'));
    const auto workload = [](History& history) {
        const size_t operation = history.begin("");
        Submitter aio(O_DIRECT);
        aio.submit({aio.write('X', 0)});
        must(::fsync(aio.file));
        aio.collect(1);
        history.acknowledge(operation);
    };
    const Report report =
        run(workload, [](std::string_view state, const History& history) {
            return history.acknowledged_prefix() > 0 && state != "X" ? "lost" : "";
        }).value();
    EXPECT_EQ(report.violations.size(), 1U);
    EXPECT_NE(report.text().find("so it does not cover that write"), std::string::npos);
}

TEST_F(Asynchronous, ADurableDirectWriteCountsWhenItIsCollected) {
    const auto workload = [](Submitter& aio) {
        for (int round = 0; round < 300; ++round) {  // The ring wraps around.
            aio.submit({aio.write('W', 0)});
            aio.collect(1);
        }
        aio.submit({aio.write('X', 0)});
        aio.submit({aio.write('Y', 1)});
        aio.collect(1);
    };
    EXPECT_EQ(states_after(O_DIRECT | O_DSYNC, workload), (States{"X.", "XY"}));
}

TEST_F(Asynchronous, AnEventfdTellsOfACompletionOnlyWhenItIsAsked) {
    const auto states_with = [this](const std::function<void(int)>& after_submission) {
        return states_after(O_DIRECT, [&](Submitter& aio) {
            const int event = must(::eventfd(0, 0));
            aio.submit({reporting_to(event, aio.write('X', 0))});
            after_submission(event);
            must(::fsync(aio.file));
        });
    };
    EXPECT_EQ(states_with(wait_for), States{"X."});
    EXPECT_EQ(states_with([](int event) {
                  eventfd_t count = 0;
                  must(::eventfd_read(event, &count));
              }),
              States{"X."});
    EXPECT_EQ(states_with([](int) { ::getppid(); }), (States{"..", "X."}));
}

TEST_F(Asynchronous, ADurableWriteWithAnEventfdCanBeAcknowledgedTooEarly) {
    const auto workload = [](Submitter& aio) {
        aio.submit({reporting_to(must(::eventfd(0, 0)), aio.write('X', 0))});
    };
    EXPECT_EQ(states_after(O_DIRECT | O_DSYNC, workload), (States{"..", "X."}));
}

TEST_F(Asynchronous, AnotherThreadMayWaitForTheEventfd) {
    const auto workload = [](Submitter& aio) {
        const int event = must(::eventfd(0, 0));
        std::atomic<bool> is_complete = false;
        std::thread([&] {
            wait_for(event);
            is_complete = true;
            ::pause();
        }).detach();
        aio.submit({reporting_to(event, aio.write('X', 0))});
        while (!is_complete) std::this_thread::yield();
    };
    EXPECT_EQ(states_after(O_DIRECT | O_DSYNC, workload), States{"X."});
}

TEST_F(Asynchronous, TheReportNamesItsLimits) {
    given("f", std::string(kDirectBytes, '\0'));
    options.failing_calls.writes = true;
    const auto workload = [](History&) {
        Submitter aio(O_DIRECT);
        aio.submit({reporting_to(must(::eventfd(0, 0)), aio.write('X', 0))});
    };
    const std::string text =
        run(workload, [](std::string_view, const History&) { return ""; }).value().text();
    EXPECT_NE(text.find("limit: a request of Linux AIO with an eventfd"), text.npos) << text;
    EXPECT_NE(text.find("Linux AIO were not made to fail"), text.npos) << text;
}

TEST_F(Asynchronous, TheEndOfAProcessCompletesItsRequests) {
    given("f", std::string(kDirectBytes, '\0'));
    const auto workload = [] {
        if (must(::fork()) == 0) {
            Submitter aio(O_DIRECT | O_DSYNC);
            aio.submit({aio.write('X', 0)});
            ::_exit(0);
        }
        must(::wait(nullptr));
    };
    EXPECT_EQ(states_of(workload), States{"X"});
}

}  // namespace
}  // namespace cinnabar::crash::test
