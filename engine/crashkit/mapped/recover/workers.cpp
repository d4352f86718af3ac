#include "crashkit/mapped/recover/workers.hpp"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <cstdio>
#include <cstring>
#include <new>

#include "crashkit/explain/text.hpp"
#include "crashkit/mapped/record/events.hpp"
#include "crashkit/mapped/recover/desk.hpp"
#include "crashkit/mapped/recover/worker.hpp"
#include "crashkit/mapped/recover/worker_image.hpp"
#include "crashkit/search/fields.hpp"
#include "crashkit/search/suspensions.hpp"

namespace cinnabar::crash {

namespace {

constexpr std::chrono::seconds kPatience(20);     // for what is no recovery
constexpr std::chrono::hours kForever(24 * 365);  // more milliseconds are as many as these

// Of a zygote whose parent has ended, and not only the thread that made it: with it goes what its
// worker has started, which nobody else knows of.
Desk* desk_of_zygote = nullptr;
pid_t parent_of_zygote = 0;

void end_with_worker(int) {
    if (::getppid() == parent_of_zygote) return;
    if (const pid_t worker = desk_of_zygote->worker.load(); worker > 0) ::kill(-worker, SIGKILL);
    ::_exit(0);
}

tl::unexpected<Error> failed(const std::string& what) {
    return fail(Errc::io, what + ": " + std::strerror(errno));
}

// The image by itself is recovered, where it is only another time that fails.
ViolationKind kind_in(Phase phase, ViolationKind kind) {
    if (phase == Phase::first || kind == ViolationKind::hung) return kind;
    return phase == Phase::again ? ViolationKind::not_idempotent : ViolationKind::not_deterministic;
}

std::string shortened(const std::string& text) {
    constexpr size_t max = 200;
    return printable(std::string_view(text).substr(0, max)) + (text.size() > max ? "..." : "");
}

}  // namespace

Outcome differs(ViolationKind kind, const std::string& first, const std::string& second) {
    return {false, kind, "first '" + shortened(first) + "', then '" + shortened(second) + "'"};
}

Result<void> Workers::start() {
    void* desk = ::mmap(nullptr, sizeof(Desk), PROT_READ | PROT_WRITE,
                        MAP_SHARED | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    if (desk == MAP_FAILED) return failed("cannot map memory shared with the recovery process");
    desk_ = static_cast<Desk*>(desk);  // of zeros, which is its first state
    const int image = ::memfd_create("cinnabar-crash-image", MFD_CLOEXEC);
    if (image < 0) return failed("cannot create a memory file for images");
    std::fflush(nullptr);  // or a copy of what is buffered could be written twice
    const pid_t parent = ::getpid();
    // As fork does it, but without a signal at its end: such a child is not seen by a workload that
    // waits for its own ones.
    zygote_ = static_cast<pid_t>(::syscall(SYS_clone, 0, nullptr, nullptr, nullptr, nullptr));
    if (zygote_ == 0) be_zygote(parent, image);
    auto started = zygote_ > 0 ? Result<void>() : failed("cannot start a recovery process");
    image_.emplace("/proc/" + std::to_string(zygote_) + "/fd/" + std::to_string(image), O_RDWR,
                   image);
    return started;
}

// Forks a process for each order, and says how that one ended. It takes the dead process's number
// back only with the next order: until then nobody else can have it. Orders come in the shared
// memory, and not by a descriptor: a workload may close what it has not opened (closefrom), and
// open its own file in that place.
void Workers::be_zygote(pid_t parent, int image) {
    desk_of_zygote = desk_;
    parent_of_zygote = parent;
    struct sigaction handler = {}, handler_before = {};
    handler.sa_handler = end_with_worker;
    ::sigaction(SIGTERM, &handler, &handler_before);
    sigset_t none = {}, blocked_before = {};
    ::sigprocmask(SIG_SETMASK, &none, &blocked_before);
    ::prctl(PR_SET_PDEATHSIG, SIGTERM);
    if (::getppid() != parent) ::_exit(0);
    ::setpgid(0, 0);             // who signals the workload's group means the workload
    ::signal(SIGCHLD, SIG_DFL);  // where it is ignored nobody learns how a child ended
    // Handlers of signals are the caller's still: each call may be interrupted.
    for (;;) {
        if (const uint32_t state = desk_->state.load(); state != kOrdered) {
            // No signal reports the end of a parent that has changed its user.
            if (!wait_while(state, std::chrono::seconds(1)) && ::getppid() != parent) ::_exit(0);
            continue;
        }
        const Order order = desk_->order;
        const pid_t before = desk_->worker.load();
        if (before > 0) TEMP_FAILURE_RETRY(::waitpid(before, nullptr, 0));
        // Without the handlers of fork: some wait for threads that this process does not have, as
        // OpenBLAS's does. But the interposer, which follows files, needs its own.
        const pid_t worker = test_.recover_file ? ::fork() : ::_Fork();
        if (worker == 0) {
            ::setpgid(0, 0);
            ::sigaction(SIGTERM, &handler_before, nullptr);
            ::sigprocmask(SIG_SETMASK, &blocked_before, nullptr);
            if (order == Order::recorder) be_recorder(*desk_, image, test_, options_, watch_file_);
            be_worker(*desk_, image, test_, options_);
        }
        desk_->worker = worker;
        if (worker < 0) {
            desk_->set(kDead);
            continue;
        }
        ::setpgid(worker, worker);
        desk_->set(kIdle);
        siginfo_t end = {};
        TEMP_FAILURE_RETRY(::waitid(P_PID, static_cast<id_t>(worker), &end, WEXITED | WNOWAIT));
        desk_->end_code = end.si_code;
        desk_->end_status = end.si_status;
        desk_->set(kDead);
    }
}

Result<sim::SparseBytes*> Workers::image(size_t bytes) {
    sim::SparseBytes& known = memories_[bytes];
    if (image_bytes_ == bytes) return &known;
    if (desk_->state.load() != kNobody) dismiss();  // A worker maps the size that it starts with.
    const int image = image_->get();
    if (image < 0)
        return fail(Errc::io,
                    "the memory file for images was closed; does the program close descriptors "
                    "that it did not open (closefrom)?");
    void* memory = MAP_FAILED;
    if (::ftruncate(image, 0) == 0 && ::ftruncate(image, static_cast<off_t>(bytes)) == 0)
        memory = known.size() == 0
                     ? ::mmap(nullptr, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, image, 0)
                     : known.bytes().data();
    image_bytes_ = memory == MAP_FAILED ? 0 : bytes;
    if (memory == MAP_FAILED) return failed("cannot map memory for images");
    known = sim::SparseBytes::in({static_cast<std::byte*>(memory), bytes});
    return &known;
}

bool Workers::wait_while(uint32_t state, std::chrono::milliseconds time_max) {
    return desk_->wait_while(state, std::chrono::steady_clock::now() + time_max);
}

Result<void> Workers::hire(Order order) {
    if (desk_->state.load() == kIdle) return {};
    desk_->order = order;
    desk_->set(kOrdered);
    if (!wait_while(kOrdered, kPatience) || desk_->worker.load() <= 0)
        return fail(Errc::io, "cannot start a recovery process");
    return {};
}

void Workers::kill_worker() {
    const pid_t worker = desk_->worker.load();
    if (worker > 0) ::kill(-worker, SIGKILL);  // and all that it has started
}

// With what it has left open or locked.
void Workers::dismiss() {
    kill_worker();
    for (uint32_t state = desk_->state.load(); state != kDead; state = desk_->state.load())
        if (!wait_while(state, kPatience)) break;
}

// The first worker may have been spoiled by images before, or by a machine with too much to do; but
// where recoveries are known to hang, that takes its time once.
Outcome Workers::recover(bool check, bool tell_written) {
    Outcome first = recover_once(check, tell_written);
    if (first.recovered || (hangs_ && first.kind == ViolationKind::hung)) return first;
    Outcome fresh = recover_once(check, false);
    hangs_ = hangs_ || (!fresh.recovered && fresh.kind == ViolationKind::hung);
    if (!fresh.recovered || first.unavailable) return fresh;
    return {false, ViolationKind::not_deterministic,
            "first '" + first.text + "', then it finished in a new process"};
}

Outcome Workers::confirm(const std::string& digest) {
    dismiss();
    Outcome fresh = recover_once(false, false);
    if (!fresh.recovered || fresh.text == digest) return fresh;
    Outcome other = differs(ViolationKind::not_deterministic, digest, fresh.text);
    other.text += " in a new process";
    return other;
}

std::chrono::milliseconds Workers::recovery_time_max() const {
    return std::min<std::chrono::milliseconds>(time_.limit(), kForever);
}

// Whatever begins on behalf of the request has that time.
bool Workers::wait_for_reply(std::chrono::milliseconds time_max) {
    constexpr std::chrono::milliseconds kPolledEvery(100);
    Suspensions suspensions;
    while (!wait_while(kRequest, std::min(time_max, kPolledEvery)))
        if (suspensions.now() >= desk_->begun.load() + time_max || !goes_on_()) return false;
    return true;
}

// A worker that has not succeeded is dismissed.
Outcome Workers::request(Phase phase, std::chrono::milliseconds time_max) {
    desk_->begin(phase);
    if (!desk_->change(kIdle, kRequest)) return how_it_ended(true);
    const bool in_time = wait_for_reply(time_max);
    const bool replied = in_time && desk_->state.load() == kReply;
    Outcome outcome = how_it_ended(in_time);
    if (replied) outcome = FieldReader{{desk_->reply, desk_->length}}.next<Outcome>();
    if (test_.recover_file)
        if (auto lack = ImageFile::lack_of_space(options_.image_folder))
            outcome = {.recovered = false, .text = std::move(*lack), .unavailable = true};
    if (!goes_on_()) outcome = {.recovered = false, .text = "", .unavailable = true};
    if (outcome.recovered && desk_->change(kReply, kIdle)) return outcome;
    outcome.kind = kind_in(desk_->phase.load(), outcome.kind);
    dismiss();
    return outcome;
}

Outcome Workers::recover_once(bool check, bool tell_written) {
    if (!goes_on_()) return {.recovered = false, .text = "", .unavailable = true};
    if (const auto hired = hire(Order::worker); !hired)
        return {.recovered = false, .text = hired.error().message, .unavailable = true};
    recoveries_ += check ? 3 : 1;
    desk_->check = check;
    desk_->tell_written = tell_written;
    desk_->checks_idempotence = checks_idempotence_;
    const auto began = std::chrono::steady_clock::now();
    Outcome outcome = request(Phase::first, recovery_time_max());
    if (outcome.recovered) time_.note_end(std::chrono::steady_clock::now() - began);
    return outcome;
}

// The recording comes in parts, of which only the last is shorter than the desk.
Result<std::string> Workers::record(Domain domain) {
    if (desk_->state.load() != kNobody) dismiss();
    if (const auto hired = hire(Order::recorder); !hired) return fail(hired.error());
    desk_->domain = domain;
    std::string recording;
    for (size_t length = Desk::kTextMax; length == Desk::kTextMax;) {
        const Outcome part = request(Phase::recorded, 4 * recovery_time_max() + kPatience);
        if (part.unavailable) return fail(Errc::io, part.text);
        if (!part.recovered)
            return encoded({Event::Kind::problem, part.text, static_cast<uint64_t>(part.kind)});
        recording += part.text;
        length = part.text.size();
    }
    dismiss();
    return recording;
}

Outcome Workers::how_it_ended(bool in_time) const {
    const std::string what = words_of(desk_->phase.load());
    if (!in_time)
        return {false, ViolationKind::hung,
                what + " did not finish within " + std::to_string(time_.limit().count()) + " ms"};
    if (desk_->end_code == CLD_EXITED)
        return {false, ViolationKind::crashed,
                what + " exited with code " + std::to_string(desk_->end_status)};
    return {false, ViolationKind::crashed,
            what + " died: " + ::strsignal(desk_->end_status) + " (signal " +
                std::to_string(desk_->end_status) + ")"};
}

Workers::~Workers() {
    if (zygote_ > 0) {
        if (desk_->state.load() != kNobody) kill_worker();
        desk_->set(kClosed);
        if (::kill(zygote_, SIGKILL) == 0)  // or this is another user's process by now
            ::waitpid(zygote_, nullptr, __WALL);
    }
    if (desk_ != nullptr) ::munmap(desk_, sizeof(Desk));
    for (const auto& [bytes, memory] : memories_)
        if (memory.size() != 0) ::munmap(memory.bytes().data(), bytes);
}

}  // namespace cinnabar::crash
