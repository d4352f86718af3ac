#include "crashkit/mapped/recover/worker.hpp"

#include <unistd.h>

#include <exception>
#include <new>
#include <optional>
#include <string>

#include "crashkit/mapped/recover/recovered_image.hpp"
#include "crashkit/mapped/recover/unavailable.hpp"
#include "crashkit/mapped/recover/worker_image.hpp"
#include "crashkit/search/fields.hpp"
#include "os/worker_process.hpp"

namespace cinnabar::crash {

namespace {

Outcome recover(Desk& desk, Recovery& recovery) {
    desk.begin(Phase::first);
    recovery.renew();
    const std::string digest = recovery.run();
    const bool written = (desk.check || desk.tell_written) && recovery.written();
    if (!desk.check) return {true, {}, digest, written};
    if (written && desk.checks_idempotence) {
        desk.begin(Phase::again);
        const std::string again = recovery.run();
        if (again != digest) return differs(ViolationKind::not_idempotent, digest, again);
    }
    desk.begin(Phase::repeat);
    recovery.renew();
    const std::string repeated = recovery.run();
    if (repeated != digest) return differs(ViolationKind::not_deterministic, digest, repeated);
    return {true, {}, digest, written};
}

// Whatever leaves the recovery, as an outcome.
Outcome caught(Desk& desk, const Options& options, const std::function<Outcome()>& call) {
    const auto failed = [&](ViolationKind kind, const std::string& how) -> Outcome {
        return {false, kind, words_of(desk.phase.load()) + how};
    };
    try {
        return call();
    } catch (const Unavailable& error) {
        return {.recovered = false, .text = error.what(), .unavailable = true};
    } catch (const std::bad_alloc&) {
        return failed(ViolationKind::out_of_memory,
                      " exceeded its memory limit of " +
                          size_text(options.recovery_memory_bytes_max) +
                          " (recovery_memory_bytes_max, --memory)");
    } catch (const std::exception& error) {
        return failed(ViolationKind::threw, std::string(" threw: ") + error.what());
    } catch (...) {
        return failed(ViolationKind::threw, " threw something that is not a std::exception");
    }
}

void answer(Desk& desk, Outcome outcome) {
    if (outcome.text.size() > Desk::kTextMax)
        outcome = {false, ViolationKind::threw,
                   "the digest has " + size_text(outcome.text.size()) + "; the limit is " +
                       size_text(Desk::kTextMax)};
    desk.length = packed(outcome).copy(desk.reply, sizeof desk.reply);
    desk.change(kRequest, kReply);
}

}  // namespace

void be_worker(Desk& desk, int shared_image, const Test& test, const Options& options) {
    os::confine_worker();
    std::optional<Recovery> recovery;
    try {
        recovery.emplace(shared_image, test, options.image_folder);
    } catch (const std::exception& error) {
        desk.wait_for(kRequest);
        answer(desk, {.recovered = false, .text = error.what(), .unavailable = true});
        for (;;) ::pause();  // until it is killed: an end would be an answer too
    }
    os::limit_memory(os::Memory::address_space, options.recovery_memory_bytes_max);
    while (desk.wait_for(kRequest))
        answer(desk, caught(desk, options, [&] { return recover(desk, *recovery); }));
    ::_exit(0);
}

void be_recorder(Desk& desk, int shared_image, const Test& test, const Options& options,
                 const WatchFile& watch_file) {
    os::confine_worker();
    desk.wait_for(kRequest);
    std::string recording;
    Outcome outcome = caught(desk, options, [&] {
        Recovery recovery(shared_image, test, options.image_folder);
        recovery.renew();
        Recorder recorder([&](const Event& event) { recording += encoded(event); });
        const auto run = [&] {
            (void)recovery.run();
            recorder.end();
        };
        if (recovery.file()) {
            watch_file(recovery.file()->path(), recorder, run);
        } else {
            const RecoveredImage image(recovery.memory()->bytes(), desk.domain, recorder);
            run();
        }
        return Outcome();
    });
    for (size_t sent = 0; desk.wait_for(kRequest); sent += Desk::kTextMax) {
        if (outcome.recovered) outcome.text = recording.substr(sent, Desk::kTextMax);
        answer(desk, outcome);
    }
    ::_exit(0);
}

}  // namespace cinnabar::crash
