#include "crashkit/explain/earlier.hpp"

#include <algorithm>
#include <vector>

#include "crashkit/explain/reduce.hpp"

namespace cinnabar::explain {

std::string since_text(uint64_t crash_point, const std::string& begun, bool all_tried) {
    std::string point = "crash point " + std::to_string(crash_point);
    if (crash_point == 1) point += ", the first";
    if (!begun.empty()) point = begun + " (" + point + ")";
    if (crash_point == 1) return point;
    return point + "; no earlier crash point fails this way" +
           (all_tried ? ", and all images there were tried" : ", among the images tried");
}

void Earlier::add(const Finding& finding, uint64_t crash_point) {
    if (!finding.lost_store && !finding.surviving_store) return;
    before = std::max(before, crash_point);
    for (const Lines* own : {&finding.lost, &finding.survived})
        for (const auto& [line, content] : *own) lines.insert(line);
}

void show_earlier(const std::set<uint64_t>& lines, const sim::PendingLines& pending,
                  sim::Image& image, const std::function<bool()>& visit) {
    Reducer reducer(pending, image, {}, 0);
    for (const bool all_survives : {false, true}) {
        Lines all;
        for (const uint64_t line : lines)
            if (const auto found = pending.find(line); found != pending.end())
                all[line] = all_survives ? found->second.durable : found->second.newest();
        std::vector<Lines> images{{}};
        if (all.size() > 1) images.push_back(all);
        for (const auto& [line, value] : all)
            for (const sim::Line& content : pending.at(line).representatives())
                images.push_back({{line, content}});
        for (const Lines& differ : images) {
            reducer.put(all_survives, differ);
            if (!visit()) return;
        }
    }
}

}  // namespace cinnabar::explain
