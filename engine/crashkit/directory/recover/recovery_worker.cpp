#include "crashkit/directory/recover/recovery_worker.hpp"

#include <unistd.h>

#include <algorithm>
#include <cstdlib>

#include "crashkit/directory/record/links.hpp"
#include "crashkit/search/fields.hpp"
#include "crashkit/search/findings.hpp"
#include "crashkit/trace/failures.hpp"
#include "crashkit/trace/paths.hpp"

namespace cinnabar::crash::directory {

void each_field(ImageChanges::Range& value, auto& each) {
    each(value.inode, value.offset, value.length);
}
void each_field(Recovered& value, auto& each) {
    each(value.ending.kind, value.ending.number, value.said, value.changes.ranges,
         value.changes.paths, value.changes.patterns, value.has_opened_its_image,
         value.found_address_in_use, value.original_opened, value.has_opened_a_file,
         value.has_connected, value.has_bound, value.has_stray_signal, value.ending.deaths);
}

namespace {

// Observes one recovery.
class RecoveryWatch final : public Observer {
  public:
    RecoveryWatch(const std::string& tested, const Recording& recording, const std::string& image)
        : tested_(tested), recording_(recording), image_(image) {}

    void note_stray_signal() override { recovered.has_stray_signal = true; }

    Next begin(const FileCall& call) override {
        if (call.verb == Verb::connect) return Next::follow;
        check_access(call);
        if (call.is("bind") || call.verb == Verb::allocate) {
            recovered.changes.note(image_, call);
            return Next::follow;
        }
        if (call.verb == Verb::submit) return Next::follow_alone;
        if (call.verb != Verb::write) {
            recovered.changes.note(image_, call);
            return Next::ignore;
        }
        if (!call.is_on_regular_file()) return Next::ignore;
        // The offset is read at the start, so another write must not move it meanwhile.
        return call.is("splice") ? Next::follow : Next::follow_alone;
    }

    void end(const FileCall& call, std::optional<int64_t> result) override {
        const int64_t error = -result.value_or(0);
        if ((error == ENOSPC || error == EDQUOT) && relative_to(image_, call.path))
            throw_error(Errc::io, "there is no space left for the recovery in " +
                                      in_quotes(image_) + "; choose a larger image directory");
        if (call.verb == Verb::connect && (error == 0 || error == EINPROGRESS))
            recovered.has_connected = true;
        if (call.is("bind") && error == 0) recovered.has_bound = true;
        if (error == EADDRINUSE) recovered.found_address_in_use = true;
        if (call.is("bind") || call.verb == Verb::allocate || (result && *result <= 0)) return;
        for (const FileCall& part : call.parts)
            if (part.verb == Verb::write) recovered.changes.note(image_, part);
        FileCall written = call;
        if (result) written.length = static_cast<uint64_t>(*result);
        recovered.changes.note(image_, written);
    }

    void output(std::string_view bytes) override {
        if (recovered.said.size() <= kDigestBytesMax) recovered.said += bytes;
    }

    Recovered recovered;

  private:
    void check_access(const FileCall& call) {
        if (const auto changed = changed_below(call, tested_))
            throw_error(
                Errc::invalid_argument,
                "the recovery was stopped before it changed " + in_quotes(*changed) +
                    " in the tested directory; it must use the path that it is given, and no "
                    "absolute path that is stored in its files");
        if (const auto outside = escape_of(call, recording_.outward_links))
            throw_error(
                Errc::invalid_argument,
                "the recovery was stopped before it changed " + in_quotes(*outside) +
                    " through a link that leads out of the directory; replace the link with "
                    "its target");
        if (relative_to(image_, call.path)) {
            recovered.has_opened_its_image = true;
            if (call.is_on_regular_file()) recovered.has_opened_a_file = true;
        }
        const auto original = relative_to(tested_, call.path);
        if (original && recovered.original_opened.empty() && call.is_on_regular_file() &&
            std::ranges::count(recording_.calls, *original, &Call::path) > 0)
            recovered.original_opened = *original;
    }

    const std::string& tested_;
    const Recording& recording_;
    const std::string& image_;
};

void serve(const Context& context, const Recording& recording, Subject& subject, uint32_t slot,
           const Filter& filter, const os::Channel& driver) {
    const std::string image = image_path(context.places, slot);
    while (const auto request = driver.receive()) {
        FieldReader fields{*request};
        const std::chrono::milliseconds time_max(fields.next<int64_t>());
        const std::string_view printed = fields.bytes;
        RecoveryWatch watch(context.places.directory, recording, image);
        const auto recover = [&](int output) {
            confine_recovery(context, slot);
            return subject.recover(image, printed, output);
        };
        driver.send(packed(caught_any([&] {
            watch.recovered.ending = context.tracer.run({.body = recover,
                                                         .watched = image,
                                                         .filter = filter,
                                                         .time_max = time_max,
                                                         .goes_on = [] { return true; },
                                                         .follows_power_failure = true},
                                                        watch);
            return std::move(watch.recovered);
        })));
    }
}

}  // namespace

std::string image_path(const Places& places, uint32_t slot) {
    return joined(places.work, slot == 0 ? "image" : "image-" + std::to_string(slot));
}

void confine_recovery(const Context& context, uint32_t slot) {
    ::setpgid(0, 0);  // A signal from the terminal must not look like a failure of the recovery.
    os::confine_worker();
    // Go, Java and LMDB reserve far more address space than they use.
    os::limit_memory(os::Memory::data, context.options.search.recovery_memory_bytes_max);
    ::setenv("CINNABAR_SLOT", std::to_string(slot).c_str(), 1);
}

os::WorkerProcess start_recovery_worker(const Context& context, const Recording& recording,
                                        Subject& subject, uint32_t slot) {
    const Filter filter(Traced::recovery);
    auto worker = os::WorkerProcess::start([&](const os::Channel& driver) {
        serve(context, recording, subject, slot, filter, driver);
    });
    if (!worker) throw_error(Errc::io, worker.error().message);
    return std::move(*worker);
}

void request_recovery(const os::WorkerProcess& worker, std::string_view printed,
                      std::chrono::milliseconds time_max) {
    worker.channel().send(packed(int64_t{time_max.count()}).append(printed));
}

Recovered receive_recovered(const os::WorkerProcess& worker) {
    const auto reply = worker.channel().receive();
    if (!reply) throw_error(Errc::io, "the process that traces the recoveries has died");
    auto recovered = FieldReader{*reply}.next<Result<Recovered>>();
    if (!recovered) throw_error(recovered.error().code, recovered.error().message);
    return std::move(*recovered);
}

}  // namespace cinnabar::crash::directory
