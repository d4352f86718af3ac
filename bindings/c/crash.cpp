// The crash kit.
#include "cinnabar/crash.hpp"

#include <cstring>
#include <stdexcept>

#include "arguments.hpp"
#include "handles.hpp"

namespace cinnabar::c {

namespace {

constexpr Kind kRegion{"region", Threads::its_own};
constexpr Kind kHistory{"history", Threads::its_own};
constexpr Kind kText{"text", Threads::its_own};
using HeldRegion = Held<crash::Region, kRegion>;
using HeldHistory = Held<crash::History*, kHistory>;
using HeldText = Held<std::string*, kText>;

crash::Where where_of(const char* file, uint32_t line) {
    return {given(file, "file"), line};
}

std::string_view text_at(const void* data, size_t length) {
    return {reinterpret_cast<const char*>(bytes_of(data, length).data()), length};
}

template <class Word>
void store_word(crash::Region& region, void* to, const void* from, crash::Where where) {
    Word word;
    std::memcpy(&word, from, sizeof word);
    region.store(static_cast<Word*>(to), word, where);
}

template <class Callback>
std::string said_by(const Callback& callback) {
    std::string text;
    const Lent<HeldText, cnb_text> lent(&text);
    const InCallback inside(InCallback::a_call);
    const int32_t result = callback(lent.get());
    if (result >= 0) return text;
    if (result == CNB_E_NO_MEMORY) throw std::bad_alloc();
    throw std::runtime_error(text.empty() ? "the callback returned " + std::to_string(result)
                                          : text);
}

crash::Oracle oracle_of(const cnb_crash_test& test) {
    constexpr crash::Oracle (*kReady[])() = {crash::prefix_of_appends, crash::acknowledged_subset,
                                             crash::atomic_records};
    if (test.check == nullptr)
        return kReady[choice_of(test.oracle, CNB_ATOMIC_RECORDS, "oracle")]();
    return [test](std::string_view digest, const crash::History& history) {
        std::vector<cnb_operation> all;
        for (const auto& [what, acknowledged] : history.operations())
            all.push_back({{what.data(), what.size()}, acknowledged});
        return said_by([&](cnb_text* wrong) {
            return test.check(test.context, {digest.data(), digest.size()}, all.data(), all.size(),
                              wrong);
        });
    };
}

crash::Test test_of(const cnb_crash_test& stated) {
    given(stated.workload, "workload");
    given(stated.recover, "recover");
    crash::Test test{.check = oracle_of(stated)};
    test.workload = [stated](crash::History& history) {
        const Lent<HeldHistory, cnb_history> lent(&history);
        said_by([&](cnb_text* why) { return stated.workload(stated.context, lent.get(), why); });
    };
    test.recover = [stated](std::span<std::byte> image) {
        return said_by([&](cnb_text* digest) {
            return stated.recover(stated.context, image.data(), image.size(), digest);
        });
    };
    return test;
}

crash::Options budget_of(const cnb_crash_test& stated) {
    crash::Options options;
    take(options.recovery_time_max, stated.recovery_time_max_ms);
    take(options.seed, stated.seed);
    take(options.images_per_crash_point_max, stated.images_per_crash_point_max);
    take(options.violations_max, stated.violations_max);
    take(options.image_folder, stated.image_folder);
    take(options.page_folder, stated.page_folder);
    return options;
}

// A run has handlers of signals, which are the whole process's.
std::atomic<bool> is_running = false;

template <class Run>
int32_t alone(const Run& run) {
    if (is_running.exchange(true))
        return guarded([] { refuse(CNB_E_BUSY, "another crash test is running in this process"); });
    const int32_t result = guarded(run);
    is_running = false;
    return result;
}

}  // namespace

extern "C" {

int32_t cnb_region_open(void** memory, size_t length, uint32_t domain, cnb_region** region) {
    return guarded([&] {
        cnb_region*& place = place_for(region);
        auto* const first = static_cast<std::byte*>(*given(memory, "memory"));
        const Domain chosen = choice_of(domain, Domain::page, "domain");
        crash::Region made =
            must(first == nullptr ? crash::Region::create(length, chosen)
                                  : crash::Region::attach({first, length}, chosen));
        std::byte* const bytes = made.bytes().data();
        make_handle<HeldRegion>(place, nullptr, std::move(made));
        *memory = bytes;
    });
}

int32_t cnb_region_store(cnb_region* region, uint32_t how, void* to, const void* from,
                         size_t length, const char* file, uint32_t line) {
    return guarded([&] {
        const Pin<HeldRegion> held(region);
        const crash::Where where = where_of(file, line);
        given(from, "from");
        switch (choice_of(how, CNB_STORE_NON_TEMPORAL, "how")) {
            case CNB_STORE_COPY: return held->value.copy(to, from, length, where);
            case CNB_STORE_NON_TEMPORAL: return held->value.copy_nt(to, from, length, where);
            case CNB_STORE_WORD: break;
        }
        switch (length) {
            case 1: return store_word<uint8_t>(held->value, to, from, where);
            case 2: return store_word<uint16_t>(held->value, to, from, where);
            case 4: return store_word<uint32_t>(held->value, to, from, where);
            case 8: return store_word<uint64_t>(held->value, to, from, where);
            default: refuse_argument("length", "of a word must be 1, 2, 4 or 8");
        }
    });
}

int32_t cnb_region_flush(cnb_region* region, const void* from, size_t length, const char* file,
                         uint32_t line) {
    return guarded(
        [&] { Pin<HeldRegion>(region)->value.flush(from, length, where_of(file, line)); });
}

int32_t cnb_region_fence(cnb_region* region, const char* file, uint32_t line) {
    return guarded([&] { Pin<HeldRegion>(region)->value.fence(where_of(file, line)); });
}

int32_t cnb_region_persist(cnb_region* region, const void* from, size_t length, const char* file,
                           uint32_t line) {
    return guarded(
        [&] { Pin<HeldRegion>(region)->value.persist(from, length, where_of(file, line)); });
}

int32_t cnb_history_begin(cnb_history* history, const void* what, size_t length,
                          size_t* operation) {
    return guarded([&] {
        const Pin<HeldHistory> held(history);
        give(operation, held->value->begin(std::string(text_at(what, length))));
    });
}

int32_t cnb_history_acknowledge(cnb_history* history, size_t operation) {
    return guarded([&] { Pin<HeldHistory>(history)->value->acknowledge(operation); });
}

int32_t cnb_text_add(cnb_text* text, const void* data, size_t length) {
    return guarded([&] { Pin<HeldText>(text)->value->append(text_at(data, length)); });
}

int32_t cnb_crash_run(cnb_region* region, const cnb_crash_test* test, size_t* violations,
                      char** text, char** json) {
    return alone([&] {
        const Pin<HeldRegion> held(region);
        const cnb_crash_test& stated = options_of(test);
        const crash::Report report =
            must(crash::run(held->value, test_of(stated), budget_of(stated)));
        give(violations, report.violations.size());
        give_copy(text, report.text());
        give_copy(json, report.json());
    });
}

int32_t cnb_crash_image(cnb_region* region, const cnb_crash_test* test, const char* replay,
                        char** image) {
    return alone([&] {
        const Pin<HeldRegion> held(region);
        const auto bytes =
            must(crash::image_of(held->value, test_of(options_of(test)), given(replay, "replay")));
        give_copy(image, text_at(bytes.data(), bytes.size()));
    });
}

}  // extern "C"

}  // namespace cinnabar::c
