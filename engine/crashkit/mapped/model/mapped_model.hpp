// Applies the events of one run to a crash medium, and announces its crash points. It can insert a
// fix. It also notices what is odd without any image: redundant flushes and fences, stores of both
// kinds to one line, and acknowledgements of what is not durable.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cinnabar/crash.hpp"
#include "crashkit/explain/explain.hpp"
#include "crashkit/mapped/model/flush_history.hpp"
#include "crashkit/mapped/record/events.hpp"
#include "crashkit/sim/crash_medium.hpp"
#include "crashkit/sim/sectors.hpp"
#include "crashkit/sim/sparse_bytes.hpp"

namespace cinnabar::crash {

class MappedModel {
  public:
    // It is called before each fence and sync takes effect, where an operation begins or is
    // acknowledged, and at the end; but only if something new was stored or acknowledged.
    using OnCrashPoint = std::function<void(const std::string& where)>;

    MappedModel(const Event& attach, OnCrashPoint on_crash_point,
                std::optional<explain::Fix> fix = {}, bool is_traced = false);
    MappedModel(const MappedModel&) = delete;
    MappedModel& operator=(const MappedModel&) = delete;

    void apply(const Event& event);

    uint64_t crash_points() const { return crash_points_; }
    std::span<const std::byte> live() const { return medium_.live(); }
    // What a crash leaves open now. It stays valid until the next event. The image is prepared for
    // it, since on a disk these lines are the proxies of sectors.
    const sim::PendingLines& pending_for(sim::Image& image);
    // The pending lines that become durable at this crash point. It is empty on a disk.
    sim::PendingLines settling_lines() const;
    // The length of the output so far.
    uint64_t printed() const { return printed_; }
    // Identifies the initial content, and all calls so far with their ranges, but no stored values.
    uint32_t shape() const { return shape_; }
    uint32_t build() const { return build_; }
    Domain domain() const { return medium_.domain(); }
    const std::string& text_of(Site place) const { return places_[static_cast<size_t>(place)]; }
    bool is_untraced(Site place) const { return untraced_places_.contains(place); }
    std::shared_ptr<const sim::Trace> trace() const { return trace_; }
    bool is_unadded(const explain::Finding::Store& store) const;
    // As FlushHistory says, for a program whose instructions were traced.
    std::string what_is_missing(const explain::Finding& finding) const;
    // `promise` is the number of an operation, or the length of the output with a line.
    bool was_promised_before(uint64_t promise, const explain::Finding::Store& store) const;
    // It leaves out the crash points of a fix.
    const explain::Trail& trail() const { return trail_; }
    bool has_inserted_fix() const { return has_inserted_fix_; }
    std::vector<Remark> remarks() const;

  private:
    using Range = Event::Range;
    struct Part {
        Range range;
        const std::byte* bytes = nullptr;
    };
    using Activity = std::pair<uint64_t, uint64_t>;  // the counts of stores and acknowledgements

    static std::vector<Part> parts_of(const Event& event);
    Site place_of(const std::string& text);
    Range whole_sectors(Range range) const;
    void apply_store(const Event& event, Site place);
    void apply_flush(const Event& event, Site place);
    void store(std::span<const Part> parts, sim::Unit::Kind kind, Site place);
    void insert_fix(std::span<const Part> parts, Site place);
    void acknowledge(uint64_t operation);
    void print(std::string_view bytes);
    void note(sim::Trace::Kind kind, const std::vector<Range>& ranges, Site place);
    void crash_point(const std::string& where);

    const OnCrashPoint on_crash_point_;
    const std::optional<explain::Fix> fix_;
    const std::shared_ptr<sim::Trace> trace_;
    const std::string if_nothing_forces_;
    const uint32_t build_;
    sim::SparseBytes memory_;
    sim::CrashMedium medium_;
    std::vector<std::string> places_{""};
    std::map<std::string, Site> numbers_of_places_;
    std::set<Site> untraced_places_;
    std::set<Site> library_places_;
    uint64_t sector_bytes_ = 0;
    sim::SectorView sectors_;
    std::vector<uint64_t> write_starts_;  // the first sequence number of each store event
    std::set<std::pair<uint64_t, uint64_t>> unadded_;  // words, and the index of their write
    bool has_instructions_ = false;
    FlushHistory flushes_;
    std::optional<uint64_t> line_of_clflush_;  // It is set while that takes effect.
    uint64_t printed_ = 0;
    uint64_t acknowledgements_ = 0;
    std::map<uint64_t, uint64_t> promised_at_;  // the sequence number of the next store
    uint64_t crash_points_ = 0;
    std::optional<Activity> at_last_point_;
    std::optional<Activity> at_last_own_point_;
    bool has_content_ = false;  // The initial content is complete.
    uint32_t shape_ = 0;
    uint32_t lines_stored_ = 0;
    uint32_t values_stored_ = 0;
    explain::Trail trail_;
    bool has_inserted_fix_ = false;
    bool is_inserting_ = false;
    std::map<std::pair<std::string_view, Site>, uint64_t> remarks_;
};

}  // namespace cinnabar::crash
