#include "crashkit/mapped/run.hpp"

#include <cstring>
#include <filesystem>
#include <memory>
#include <sstream>

#include "crashkit/explain/image_file.hpp"
#include "crashkit/mapped/no_exit.hpp"
#include "crashkit/mapped/record/hooked_stores.hpp"
#include "crashkit/search/thrown_by.hpp"

namespace cinnabar::crash {

namespace {

tl::unexpected<Error> invalid_test(const std::string& what) {
    return fail(Errc::invalid_argument, "a crash test " + what);
}

Result<void> check_test(const Test& test, const Options& options) {
    if (!test.workload) return invalid_test("needs a workload");
    if (!test.check) return invalid_test("needs an oracle: set check");
    if (!test.recover && !test.recover_file) return invalid_test("needs recover or recover_file");
    if (test.recover && test.recover_file)
        return invalid_test("takes recover or recover_file, but not both");
    if (options.images_per_crash_point_max == 0)
        return invalid_test("must check at least one image: images_per_crash_point_max is 0");
    if (options.violations_max == 0)
        return invalid_test("must look for at least one violation: violations_max is 0");
    if (options.recovery_time_max.count() <= 0)
        return invalid_test("needs a positive recovery timeout: recovery_time_max is 0 or less");
    if (options.recovery_memory_bytes_max == 0)
        return invalid_test(
            "needs a positive recovery memory limit: recovery_memory_bytes_max is 0");
    std::error_code ignored;
    for (const std::string& folder : {options.image_folder, options.page_folder})
        if (!folder.empty() && !std::filesystem::is_directory(folder, ignored))
            return invalid_test("cannot write its files: '" + folder +
                                "' is not a directory; create it first");
    return {};
}

}  // namespace

Result<MappedSubject> Run::start() {
    if (const auto valid = check_test(test_, options_); !valid) return fail(valid.error());
    if (const auto started = workers_.start(); !started) return fail(started.error());
    const auto play = [this](const Sink& sink) {
        Recorder recorder(sink);
        return watch_(recorder, [&] { run_workload(recorder); });
    };
    MappedSubject subject{play, workers_, test_.check, history_};
    if (workers_.can_record())
        subject.record_recovery = [this](auto&, Domain domain) -> Result<Play> {
            auto recording = workers_.record(domain);
            if (!recording) return fail(recording.error());
            return [bytes = std::move(*recording)](const Sink& sink) {
                std::istringstream stream(bytes);
                play_recording(stream, sink);
                return Result<void>();
            };
        };
    return subject;
}

void Run::run_workload(Recorder& recorder) {
    const NoExit no_exit;
    history_ = History();
    history_.notice_ = [&](const std::string& event) { recorder.notice(event); };
    history_.misuse_ = [&](const std::string& what) { recorder.misuse(what); };
    history_.tell_ = [&](const std::string& event, std::optional<size_t> acknowledged) {
        acknowledged ? recorder.acknowledged(*acknowledged, event) : recorder.begun(event);
    };
    if (const auto thrown = thrown_by([this] { test_.workload(history_); }))
        recorder.problem(ViolationKind::workload_threw, "the workload threw: " + *thrown);
    history_.notice_ = nullptr;
    history_.tell_ = nullptr;
    history_.misuse_ = nullptr;
    if (const auto thrown = thrown_by([&] { recorder.end(); }))
        recorder.problem(ViolationKind::workload_threw, "the last crash point threw: " + *thrown);
}

// The oracle may read what the workload changes, so one pass tries all images while that runs.
Result<Report> Run::search() {
    const auto subject = start();
    if (!subject) return fail(subject.error());
    explain::remove_violations(options_.image_folder, ".image");
    explain::remove_violations(options_.page_folder, ".html");
    return test_mapped(*subject, options_, {.is_timeless = true, .first_pass_images = UINT64_MAX});
}

Result<std::vector<std::byte>> Run::image_of(std::string_view replay) {
    const auto subject = start();
    if (!subject) return fail(subject.error());
    return replay_mapped(*subject, replay).map([](const sim::SparseBytes& image) {
        return std::vector(image.bytes().begin(), image.bytes().end());
    });
}

Run::Watch Run::watch_of(Region& region) {
    return [&region](Recorder& recorder, const std::function<void()>& workload) {
        const std::vector<std::byte> before(region.bytes().begin(), region.bytes().end());
        const auto give_back = [&before](Region* lent) {
            lent->recorder_ = nullptr;
            std::memcpy(lent->bytes().data(), before.data(), before.size());
        };
        const std::unique_ptr<Region, decltype(give_back)> lent(&region, give_back);
        recorder.attach(region.bytes(), sim::SparseView(before), region.domain());
        region.recorder_ = &recorder;
        const HookedStores hooked(region.bytes(), 0, recorder);
        workload();
        return Result<void>();
    };
}

Result<Report> run(Region& region, const Test& test, const Options& options) {
    return Run(test, options, Run::watch_of(region)).search();
}

Result<std::vector<std::byte>> image_of(Region& region, const Test& test, std::string_view replay) {
    return Run(test, Options(), Run::watch_of(region)).image_of(replay);
}

}  // namespace cinnabar::crash
