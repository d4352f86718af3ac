// An exploration that an exception ends: the next crash point is one again, and a run says so.
#include <gtest/gtest.h>

#include <new>

#include "crashkit/crash/notebook.hpp"
#include "crashkit/mapped/model/mapped_model.hpp"
#include "crashkit/mapped/run.hpp"

namespace kit_test {
namespace {

namespace crash = cinnabar::crash;
using cinnabar::Domain;

TEST(Interrupted, TheNextFenceIsACrashPointAgain) {
    using Kind = crash::Event::Kind;
    int calls = 0;
    crash::MappedModel model({.kind = Kind::attach, .number = 4096}, [&](const std::string&) {
        if (++calls == 1) throw std::bad_alloc();
    });
    EXPECT_THROW(model.apply({Kind::fence, "first"}), std::bad_alloc);
    model.apply({Kind::store, "store", 0, {{0, 8}}, "12345678"});
    model.apply({Kind::fence, "second"});
    EXPECT_EQ(calls, 2);
}

TEST(Interrupted, TheLastCrashPoint) {
    crash::Region region = crash::Region::create(4096, Domain::cache_line).value();
    crash::Test test = notebook_test(region, Wrong::nothing);
    test.workload = [](crash::History&) {};
    const crash::Options options;
    const auto watch = [&](crash::Recorder& recorder, const std::function<void()>& workload) {
        recorder.read_while([]() -> bool { throw std::bad_alloc(); });
        return crash::Run::watch_of(region)(recorder, workload);
    };
    const crash::Report report = crash::Run(test, options, watch).search().value();
    ASSERT_FALSE(report.clean());
    EXPECT_EQ(report.violations[0].what, "the last crash point threw: std::bad_alloc");
}

}  // namespace
}  // namespace kit_test
