#include "crashkit/mapped/preload/instructions/instruction_tracer.hpp"

#include <sys/mman.h>
#include <sys/single_threaded.h>

#include <cerrno>

#include "crashkit/mapped/preload/instructions/fault_signal.hpp"
#include "crashkit/mapped/preload/instructions/registers.hpp"
#include "crashkit/mapped/record/recording_lock.hpp"

namespace cinnabar::crash::preload {

namespace {

using StoreKind = Recorder::Kind;

// So many stores are held in all, and after that between two calls.
constexpr uint64_t kHeldStoresAtFirst = 20'000, kHeldStoresPerCall = 200;
constexpr size_t kFunctionsOfStore = 2, kFunctionsOfFlush = 3;

InstructionTracer* the_tracer = nullptr;

uintptr_t instruction_address(const mcontext_t& context) {
    return static_cast<uintptr_t>(context.gregs[REG_RIP]);
}

}  // namespace

InstructionTracer::InstructionTracer(Notes notes, Rules rules)
    : notes_(std::move(notes)), rules_(rules), held_budget_(kHeldStoresAtFirst) {
    the_tracer = this;
    set_fault_handler([](const siginfo_t& signal, ucontext_t& context) {
        return the_tracer->on_fault(signal, context);
    });
    // The C library executes locked instructions when a thread ends.
    ::pthread_key_create(&end_of_thread_, [](void*) {
        if (InstructionTracer* tracer = for_workload())
            tracer->fence("the end of a thread", Rules::current);
    });
}

InstructionTracer* InstructionTracer::for_workload() {
    const bool is_needed = the_tracer != nullptr && the_tracer->is_file_mapped_;
    return is_needed && !RecordingLock::is_held() ? the_tracer : nullptr;
}

bool InstructionTracer::follows(Rules rules) {
    if (the_tracer == nullptr) return false;
    const RecordingLock lock;
    if (!std::exchange(the_tracer->has_noted_rules_, true))
        the_tracer->notes_.add({Note::Kind::rules_differ});
    return the_tracer->rules_ == rules;
}

bool InstructionTracer::guards(AddressRange range) const {
    if (!mappings_.may_overlap(range)) return false;
    const RecordingLock lock;
    return mappings_.overlaps(range);
}

void InstructionTracer::guard() {
    const Foreign* foreign = Foreign::watched();
    if (!breakpoints_.has_flushes() || foreign == nullptr || foreign->has_given_up()) return;
    catch_faults();
    is_guarding_ = true;
    if (!std::exchange(has_guarded_, true)) notes_.add({Note::Kind::guarded});
    if (breakpoints_.has_transactions()) notes_.add({Note::Kind::transactions});
    breakpoints_.disable(Effect::non_temporal);
    if (!mappings_.guard([&](const auto& mapping) { return foreign->concerns(mapping); }))
        doubt("stores were not traced, because the file could not be mapped a second time");
}

// The next flush, non-temporal store or call guards the mappings again.
void InstructionTracer::suspend() {
    breakpoints_.enable(Effect::non_temporal);
    mappings_.release(GuardedMappings::kEverything);
    is_guarding_ = false;
    held_.clear();
}

void InstructionTracer::after_unguarded_stores(const std::string& place) {
    guard();
    held_.clear();
    if (recorder_ != nullptr) recorder_->compare_with(recorder_->memory(), place);
}

void InstructionTracer::doubt(const std::string& reason) {
    if (!reason.empty() && !std::exchange(has_doubt_, true))
        notes_.add({Note::Kind::unseen, reason});
}

// A system call that writes to a guarded mapping fails. Not all of them can be replaced, such as
// the reads within stdio, but their error remains in errno until the thread's next traced step.
void InstructionTracer::look_for_failed_call() {
    if (errno == EFAULT && has_guarded_ && !std::exchange(has_failed_call_, true))
        notes_.add({Note::Kind::failed_call});
}

void InstructionTracer::after_mapping(void* at, size_t length, bool is_candidate) {
    ++mapping_changes_;
    const auto range = AddressRange::of(at, length);
    if (!is_candidate && !guards(range)) return;
    const RecordingLock lock;
    is_file_mapped_ = true;
    mappings_.release(range, true);
    breakpoints_.scan_new_objects();
    guard();
}

void InstructionTracer::change_mappings(AddressRange range, const std::function<void()>& change) {
    const RecordingLock lock;
    mappings_.release(range);
    change();
    const int error = errno;
    if (__libc_single_threaded != 0)
        guard();
    else
        after_unguarded_stores("a change of the mapping");
    errno = error;
}

// The caller holds the loader's lock, for which the holder of the RecordingLock may be waiting.
void InstructionTracer::after_load() {
    for (int attempt = 0; attempt < 1000; ++attempt, ::usleep(1000)) {
        const RecordingLock lock(std::try_to_lock);
        if (!lock.is_acquired()) continue;
        if (breakpoints_.scan_new_objects()) guard();
        return;
    }
}

void InstructionTracer::after_making_executable(AddressRange range) {
    const RecordingLock lock;
    if (is_on_disk_ != true) breakpoints_.check_generated_code(range);
}

void InstructionTracer::before_call(const Call& call, const std::string& place) {
    look_for_failed_call();
    is_on_disk_ = is_on_disk_.value_or(true) && call.is_sync();
    const bool has_missed_mapping = !is_file_mapped_.exchange(true);
    breakpoints_.scan_new_objects();
    if (has_missed_mapping && breakpoints_.has_flushes())
        notes_.add({breakpoints_.has_cached_flushes() ? Note::Kind::unseen_mapping
                                                      : Note::Kind::late_mapping});
    if (is_on_disk_ != true) doubt(breakpoints_.doubt());
    if (!held_.empty()) has_call_dropped_stores_ = true;
    held_.clear();
    held_budget_ = std::max(held_budget_, kHeldStoresPerCall);
    if (!is_guarding_) guard();
    if (call.is_sync()) look_for_untraced_changes(place);
}

// Their order among the traced stores is unknown.
void InstructionTracer::look_for_untraced_changes(const std::string& place) {
    if (recorder_ != nullptr && recorder_->compare_with(recorder_->memory(), place))
        doubt("a system call or another process has changed the file, which is not traced");
}

void InstructionTracer::after_write(int file, const char* function) {
    if (!mappings_.may_overlap(GuardedMappings::kEverything)) return;
    const int error = errno;
    if (Foreign* foreign = Foreign::watched();
        foreign != nullptr && foreign->candidates().includes_descriptor(file)) {
        const RecordingLock lock;
        held_.clear();
        if (recorder_ != nullptr)
            recorder_->compare_with(recorder_->memory(), std::string("the end of ") + function);
    }
    errno = error;
}

void InstructionTracer::after_call() {
    if (!Recorder::awaits_fence()) return;
    ::pthread_setspecific(end_of_thread_, this);
    breakpoints_.enable(Effect::fence);
    if (recorder_ != nullptr) breakpoints_.enable(Effect::locked);
}

void InstructionTracer::before_end() {
    look_for_failed_call();
    if (!Foreign::watched()->active()) return;
    if (breakpoints_.scan_new_objects())
        doubt("a library with flush instructions was loaded unnoticed");
    if (is_on_disk_ != true) {
        breakpoints_.check_generated_code(GuardedMappings::kEverything);
        doubt(breakpoints_.doubt());
    }
    look_for_untraced_changes("the end");
    mappings_.release(GuardedMappings::kEverything);
    recorder_ = nullptr;
}

std::optional<uint64_t> InstructionTracer::offset_of(const void* at, size_t length) {
    const auto range = AddressRange::of(at, length);
    const auto* mapping = recorder_ == nullptr ? nullptr : mappings_.find(range);
    if (mapping == nullptr || mapping->file != file_ ||
        range.end + mapping->to_offset > recorder_->memory().size())
        return std::nullopt;
    return range.begin + mapping->to_offset;
}

void* InstructionTracer::alias_of(const void* at, size_t length) {
    const auto range = AddressRange::of(at, length);
    const auto* mapping = mappings_.find(range);
    if (mapping == nullptr || mapping->to_alias == 0) return nullptr;
    return reinterpret_cast<void*>(range.begin + mapping->to_alias);
}

// Enters the third stage if the range is in the file, and returns its offset there.
std::optional<uint64_t> InstructionTracer::record_all_from(AddressRange range,
                                                           const std::string& place) {
    Foreign* const foreign = Foreign::watched();
    if (foreign == nullptr) return std::nullopt;
    if (!foreign->holds(range.pointer())) {
        if (foreign->active() && !foreign->recorder().is_owner())
            doubt("a forked process flushes the file by its own instructions, which is not traced");
        return std::nullopt;
    }
    if (recorder_ == nullptr) {
        recorder_ = &foreign->recorder();
        file_ = mappings_.find(range)->file;
        is_on_disk_ = false;
        doubt(breakpoints_.doubt());
        recorder_->tear_by(sizeof(uint64_t));
        recorder_->trust_tracer();
        if (!held_.record(*recorder_, file_, place)) notes_.add({Note::Kind::early_stores});
        if (has_call_dropped_stores_) notes_.add({Note::Kind::unordered});
        mappings_.release_all_but(file_);
    }
    return offset_of(range.pointer(), range.size());
}

// It names no place, because the thread may be outside of a signal handler.
void InstructionTracer::fence(const char* what, std::optional<Rules> only_under) {
    if (!Recorder::awaits_fence()) return;
    const RecordingLock lock;
    if (recorder_ != nullptr && (!only_under || follows(*only_under))) recorder_->fence(what);
}

bool InstructionTracer::on_fault(const siginfo_t& signal, ucontext_t& context) {
    constexpr greg_t kWriteAccess = 2;
    mcontext_t& registers = context.uc_mcontext;
    const Instruction* breakpoint =
        signal.si_code == SI_KERNEL ? breakpoints_.find(instruction_address(registers)) : nullptr;
    const auto fault = AddressRange::of(signal.si_addr, 1);
    const bool is_workload = !RecordingLock::is_held();
    if (breakpoint == nullptr) {
        if (signal.si_code != SEGV_ACCERR || (registers.gregs[REG_ERR] & kWriteAccess) == 0 ||
            !mappings_.may_overlap(fault))
            return false;
    } else if (breakpoint->effect() == Effect::locked && !guards(breakpoint->target(registers))) {
        if (is_workload) fence("a locked instruction");
        breakpoint->execute(registers, 0);
        return true;
    }
    const RecordingLock lock;
    bool is_handled = true;
    const auto handle = [&] {
        if (is_workload) look_for_failed_call();
        if (breakpoint == nullptr)
            is_handled = on_store(fault.begin, registers, is_workload);
        else
            on_breakpoint(*breakpoint, registers, is_workload);
        if (is_workload) after_call();
    };
    is_workload ? run_on_large_stack(context, std::ref(handle)) : handle();
    return is_handled;
}

void InstructionTracer::on_breakpoint(const Instruction& instruction, mcontext_t& context,
                                      bool is_workload) {
    const Effect effect = instruction.effect();
    if (!is_guarding_ && is_workload && effect != Effect::fence) {
        held_budget_ = std::max(held_budget_, kHeldStoresPerCall);
        after_unguarded_stores(instruction.name());
    }
    if (effect == Effect::locked || effect == Effect::non_temporal)
        return store(instruction, context, is_workload);
    if (is_workload && effect != Effect::fence) {
        flush(instruction, context);
    } else if (is_workload && Recorder::awaits_fence()) {
        held_.clear();
        Foreign::with_recorder([&](Recorder& recorder) {
            recorder.fence(
                places_.of(instruction.name(), instruction_address(context), kFunctionsOfFlush));
        });
    }
    instruction.skip(context);
}

// Programs flush other memory too. Asking the kernel is slow, so that is done once for each 2 MiB.
void InstructionTracer::look_for_unseen_mapping(AddressRange flushed) {
    constexpr uintptr_t kRegionBytes = uintptr_t{2} << 20;
    const Foreign* const foreign = Foreign::watched();
    if (foreign == nullptr || !is_guarding_ || foreign->has_given_up() ||
        !flushed_regions_.insert(flushed.begin / kRegionBytes).second)
        return;
    if (const auto mapping = shared_mapping_of(flushed.pointer());
        mapping && (mapping->protection & PROT_WRITE) != 0 && foreign->concerns(*mapping))
        notes_.add({Note::Kind::unseen_mapping});
}

void InstructionTracer::flush(const Instruction& instruction, const mcontext_t& context) {
    const AddressRange target = instruction.target(context);
    if (mappings_.find(target) == nullptr) return look_for_unseen_mapping(target);
    const std::string& place =
        places_.of(instruction.name(), instruction_address(context), kFunctionsOfFlush);
    const auto offset = record_all_from(target, place);
    if (!offset) return;
    if (instruction.effect() == Effect::ordered_flush)
        recorder_->flush_in_order(*offset, place);
    else
        recorder_->flush(*offset, 1, place);
}

bool InstructionTracer::on_store(uintptr_t address, mcontext_t& context, bool is_workload) {
    if (alias_of(reinterpret_cast<const void*>(address), 1) == nullptr) {
        // The page may have become writable while this thread waited, so it tries once more.
        static thread_local uint64_t releases_seen = 0;
        return std::exchange(releases_seen, mappings_.releases()) != mappings_.releases();
    }
    const uintptr_t at = instruction_address(context);
    const auto* code = reinterpret_cast<const uint8_t*>(at);
    if (Breakpoints::is_at(code)) return true;  // It was set while this thread waited.
    std::optional<Instruction>& known = stores_[at];
    if (!known || !std::equal(known->code().begin(), known->code().end(), code))
        known = Instruction::decode({code, ZYDIS_MAX_INSTRUCTION_LENGTH});
    if (known) {
        store(*known, context, is_workload);
        return true;
    }
    if (recorder_ != nullptr || breakpoints_.is_traced(at, Effect::non_temporal))
        doubt("the store by " + places_.name_of(at) + " cannot be traced");
    suspend();
    return true;
}

void InstructionTracer::store(const Instruction& instruction, mcontext_t& context,
                              bool is_workload) {
    const AddressRange target = instruction.target(context);
    const uintptr_t at = instruction_address(context);
    if (instruction.effect() == Effect::locked && is_workload) fence("a locked instruction");
    if (!mappings_.overlaps(target)) return instruction.execute(context, 0);
    // The C library fences its own non-temporal stores, and promises its caller only cached ones.
    const bool is_non_temporal = instruction.effect() == Effect::non_temporal &&
                                 breakpoints_.is_traced(at, Effect::non_temporal);
    const std::string unnamed;
    const std::string& place =
        is_workload
            ? places_.of(is_non_temporal ? "non-temporal store" : "store", at, kFunctionsOfStore)
            : unnamed;
    const AddressRange words{target.begin / 8 * 8, (target.end + 7) / 8 * 8};
    if (is_workload && is_non_temporal && mappings_.find(target) != nullptr)
        record_all_from(words, place);
    // A scatter has no alias, and neither has a store that crosses the end of a mapping.
    if (alias_of(target.pointer(), target.size()) == nullptr) {
        mappings_.release(GuardedMappings::kEverything);
        instruction.execute(context, 0);
        return after_unguarded_stores("the end of the " + place);
    }
    const GuardedMappings::Guarded& mapping = *mappings_.find(target);
    if (!is_workload) return instruction.execute(context, mapping.to_alias);
    const std::span bytes(static_cast<const std::byte*>(words.pointer()), words.size());
    const StoreKind cached = instruction.is_atomic() ? StoreKind::word : StoreKind::bag;
    if (recorder_ != nullptr) {
        instruction.execute(context, mapping.to_alias);
        if (const auto offset = offset_of(words.pointer(), words.size()))
            recorder_->instruction_stored(
                *offset, bytes, is_non_temporal ? StoreKind::non_temporal : cached, place);
        return;
    }
    std::vector before(bytes.begin(), bytes.end());
    instruction.execute(context, mapping.to_alias);
    held_.add({mapping.file,
               words.begin + mapping.to_offset,
               std::move(before),
               {bytes.begin(), bytes.end()},
               cached,
               &place});
    if (held_budget_ == 0 || --held_budget_ == 0) suspend();
}

}  // namespace cinnabar::crash::preload
