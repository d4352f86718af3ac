#include "verify/log/life.hpp"

#include <algorithm>
#include <array>
#include <cstring>

template class cinnabar::log::Engine<cinnabar::sim::SimWorld>;

namespace cinnabar::trials {

std::vector<std::byte> record_bytes(uint64_t number, size_t length) {
    std::vector<std::byte> bytes(std::max(length, sizeof number));
    std::memcpy(bytes.data(), &number, sizeof number);
    uint64_t word = number;
    for (size_t at = sizeof number; at < bytes.size(); at += sizeof word) {
        word = (word + 0x9E3779B97F4A7C15u) * 0xBF58476D1CE4E5B9u;
        word ^= word >> 29;
        std::memcpy(bytes.data() + at, &word, std::min(sizeof word, bytes.size() - at));
    }
    return bytes;
}

Result<Lsn> write_streamed(ReadableStream& core, Bytes bytes, const AppendOptions& options) {
    const size_t first = bytes.size() / 3;
    return core.writer()
        ->begin_record(options)
        .and_then([&] { return core.writer()->continue_record(bytes.first(first)); })
        .and_then([&] { return core.writer()->continue_record(bytes.subspan(first)); })
        .and_then([&] { return core.writer()->finish_record(); });
}

Result<void> write_abandoned(ReadableStream& core, size_t length) {
    const std::vector<std::byte> bytes(length, std::byte{0xAB});
    return core.writer()
        ->begin_record({})
        .and_then([&] { return core.writer()->continue_record(bytes); })
        .map([&] { core.writer()->abandon_record(); });
}

void StreamHistory::finish_truncation() {
    std::erase_if(appended, [&](const Appended& one) { return one.lsn > truncating->after; });
    if (!appended.empty()) appended.back().needs_next = false;
    discarded_to = truncating->end;
    acknowledged = std::max(acknowledged, discarded_to);
    truncating.reset();
}

namespace {

// In pieces, of which the second may be empty.
std::array<Bytes, 3> gathered(Bytes bytes) {
    const size_t first = bytes.size() / 3;
    const size_t second = first + std::min(bytes.size() - first, bytes.size() % 24);
    return {bytes.first(first), bytes.subspan(first, second - first), bytes.subspan(second)};
}

}  // namespace

Life::Life(SimPool& pool, const Options& options)
    : pool_(pool), options_(options), medium_(pool.bytes(), options.domain) {
    mutate();
}

Life::Life(SimPool& pool, const Options& options, sim::Image& image) : Life(pool, options) {
    options_.appends = nullptr;
    medium_.on_store(
        [&image](uint64_t offset, Bytes value) { image.stored(offset, value.size()); });
}

Life::Life(SimPool& pool, const Life& killed)
    : pool_(pool),
      options_(killed.options_),
      medium_(pool.bytes(), killed.medium_),
      trace_(killed.trace_) {
    options_.appends = nullptr;
    mutate();
}

void Life::mutate() {
    // Recovery cannot know what of it an earlier life made durable; a pad's page was synced with
    // the lazy frames on it. A close cannot know that of the streams' lines either.
    medium_.hold_to_all_rules({Site::accept_flush, Site::accept_fence, Site::erase_flush,
                               Site::erase_fence, Site::page_sync, Site::durable_lsn_flush,
                               Site::durable_lsn_fence});
    if (options_.dropped) medium_.drop(*options_.dropped);
    if (options_.swapped) medium_.swap_kind(*options_.swapped);
    if (options_.doubled) medium_.call_twice(*options_.doubled);
    if (options_.fenced) medium_.force_behind(*options_.fenced);
    if (options_.traced) medium_.trace(trace_);
}

void Life::kill() {
    engine_.reset();
    sealed_to_.clear();
    medium_.kill();
}

void Life::lose_power(std::mt19937_64& random) {
    go_back_to(medium_.image_of_power_loss(random));
}

void Life::go_back_to(std::span<const std::byte> image) {
    engine_.reset();
    sealed_to_.clear();
    medium_.go_back_to(image);
}

Result<void> Life::open() {
    log::EngineOptions options;
    options.spares_max = options_.spares;
    options.forced_cached = options_.forced_cached;
    options.parallel_for = sim::run_serially;
    options.wake_forcer = [] { return Result<void>(); };  // A scenario runs the rounds itself.
    report_ = {};
    medium_.reload();
    if (options_.opener != nullptr)
        return options_.opener(*this, options, report_).map([this](auto engine) {
            engine_ = std::move(engine);
        });
    const CrashMedium::Counts& counts = medium_.counts();
    const Work before{counts.stores, counts.fences};
    auto engine = Engine<SimWorld>::open(pool_.space(), medium_, options, report_);
    work_of_open_ = {counts.stores - before.stores, counts.fences - before.fences};
    if (!engine) return fail(engine.error());
    engine_ = std::move(*engine);
    return {};
}

Result<Lsn> Life::append(History& history, const std::string& stream, size_t length,
                         Durability durability) {
    return append(history, stream, length, AppendOptions{.durability = durability});
}

namespace {

AppendOptions made_up(AppendOptions options, const StreamHistory& past) {
    const uint64_t number = past.last_number;
    if (options.kind == 0) options.kind = static_cast<uint16_t>(number * 257);
    if (options.service.value == 0) options.service.value = static_cast<uint16_t>(number % 5);
    const bool first = past.appended.empty() || past.appended.back().in_flight;
    if (!first && !options.previous && number % 3 != 0)
        options.previous = past.appended[past.appended.size() * (number % 7) / 7].lsn;
    return options;
}

}  // namespace

Result<Lsn> Life::append(History& history, const std::string& stream, size_t length,
                         const AppendOptions& wanted) {
    const auto write = [](ReadableStream& core, Bytes bytes, const AppendOptions& options) {
        return core.writer()->append(gathered(bytes), bytes.size(), options);
    };
    return append_by(write, history, stream, length, wanted);
}

Result<Lsn> Life::append_by(const Write& write, History& history, const std::string& stream,
                            size_t length, const AppendOptions& wanted) {
    if (options_.appends != nullptr) ++*options_.appends;
    StreamHistory& past = history[stream];
    const uint64_t number = ++past.last_number;
    const std::vector<std::byte> bytes = record_bytes(number, length);
    const AppendOptions options = made_up(wanted, past);
    auto core = engine_->stream(stream);
    // A crash inside the call may keep the record: the history has it from its start.
    past.appended.push_back(
        {number,
         bytes.size(),
         Lsn{core->appended()},
         true,
         {options.durability, options.service, options.kind, options.previous}});
    tell(sim::Trace::Kind::begin, past.appended.back(), stream);
    auto lsn = write(*core, bytes, options);
    if (!lsn) {
        if (Lsn{core->appended()} > past.appended.back().lsn) return lsn;  // it may survive
        past.appended.pop_back();
        --past.last_number;
        return lsn;
    }
    past.appended.back().lsn = *lsn;
    past.appended.back().in_flight = false;
    past.acknowledged = std::max(past.acknowledged, core->durable());
    seal(past, stream);
    return lsn;
}

// After an error the records stay in flight.
Result<Lsn> Life::append_atomically(History& history, const std::string& stream,
                                    const std::vector<size_t>& lengths, Durability durability) {
    if (options_.appends != nullptr) ++*options_.appends;
    StreamHistory& past = history[stream];
    const auto core = engine_->stream(stream);
    const BatchOptions options{durability, ServiceId{3}, 7, true};
    const size_t first = past.appended.size();
    std::vector<std::vector<std::byte>> payloads;
    for (const size_t length : lengths) {
        payloads.push_back(record_bytes(++past.last_number, length));
        past.appended.push_back({past.last_number,
                                 payloads.back().size(),
                                 Lsn{core->appended()},
                                 true,
                                 {durability, options.service, options.kind},
                                 payloads.size() < lengths.size()});
        tell(sim::Trace::Kind::begin, past.appended.back(), stream);
    }
    const std::vector<Bytes> records(payloads.begin(), payloads.end());
    std::vector<Lsn> lsns(records.size());
    auto last = core->writer()->append_batch(records, options, lsns);
    if (!last) return last;
    for (size_t i = 0; i < lsns.size(); ++i) {
        past.appended[first + i].lsn = lsns[i];
        past.appended[first + i].in_flight = false;
    }
    note_durable(history, stream);
    return last;
}

Result<void> Life::truncate_after(History& history, const std::string& stream, Lsn lsn) {
    StreamHistory& past = history[stream];
    const auto core = engine_->stream(stream);
    for (const Appended& record : past.appended)
        if (record.lsn > lsn)
            for_bytes(stream, record,
                      [&](const std::byte* from, size_t length) { medium_.unseal(from, length); });
    past.truncating = {lsn, core->appended()};
    return log::truncate_after(core, lsn).map([&] {
        past.finish_truncation();
        seal(past, stream);
    });
}

void Life::tell(sim::Trace::Kind kind, const Appended& record, const std::string& stream) {
    if (!options_.traced) return;
    const bool begins = kind == sim::Trace::Kind::begin;
    trace_.add(kind,
               std::string(begins ? "begin of" : "acknowledged") + " stream " + stream +
                   ", record " + std::to_string(record.number),
               {}, medium_.pending(), medium_.domain());
}

// Passes the record's frame to `call`. For a large record that is its run frame.
template <class Call>
void Life::for_bytes(const std::string& stream, const Appended& record, Call&& call) {
    const auto core = engine_->stream(stream);
    auto pinned = core->pin(record.lsn.value);
    if (!pinned) return;
    const bool is_large = record.length > core->record_bytes_max();
    call(pinned->life.base + pinned->life.offset_of(record.lsn.value),
         is_large ? format::kLineBytes : format::padded_bytes(record.length));
    pinned->pin.reset();
}

void Life::seal(const StreamHistory& past, const std::string& stream) {
    uint64_t& sealed = sealed_to_[stream];
    auto record = past.appended.end();
    while (record != past.appended.begin() && std::prev(record)->lsn.value >= sealed) --record;
    for (; record != past.appended.end(); ++record) {
        if (record->lsn.value >= past.acknowledged) break;
        tell(sim::Trace::Kind::acknowledge, *record, stream);
        for_bytes(stream, *record,
                  [&](const std::byte* from, size_t length) { medium_.seal(from, length); });
    }
    sealed = std::max(sealed, past.acknowledged);
}

void Life::note_durable(History& history, const std::string& stream) {
    StreamHistory& past = history[stream];
    past.acknowledged = std::max(past.acknowledged, engine_->stream(stream)->durable());
    seal(past, stream);
}

namespace {

uint64_t lowest(const std::map<uint16_t, Mark>& marks, uint64_t Mark::*which) {
    uint64_t value = UINT64_MAX;
    for (const auto& [service, mark] : marks) value = std::min(value, mark.*which);
    return value;
}

}  // namespace

Result<void> Life::release(History& history, ServiceId service, Lsn to, const std::string& stream) {
    StreamHistory& past = history[stream];
    Mark& mark = past.marks[service.value];
    mark.asked = std::max(mark.asked, to.value);
    past.low_water = std::max(past.low_water, lowest(past.marks, &Mark::asked));
    for (auto record = past.appended.rbegin(); record != past.appended.rend(); ++record) {
        if (record->lsn.value < past.released) break;
        if (record->lsn.value < past.low_water)
            for_bytes(stream, *record,
                      [&](const std::byte* from, size_t length) { medium_.unseal(from, length); });
    }
    auto released = engine_->release(service, to);
    if (!released) return released;
    mark.released = mark.asked;
    past.released = std::max(past.released, lowest(past.marks, &Mark::released));
    return released;
}

Result<Records> Life::read(const std::string& stream) {
    auto reader = ReaderCore::open(engine_->stream(stream), std::nullopt, Frontier::durable);
    if (!reader) return fail(reader.error());
    Records records;
    for (;;) {
        auto record = (*reader)->next();
        if (!record) return fail(record.error());
        if (!*record) return records;
        const Bytes payload = (*record)->payload;
        records.push_back({(*record)->lsn, told_of(**record), {payload.begin(), payload.end()}});
    }
}

}  // namespace cinnabar::trials
