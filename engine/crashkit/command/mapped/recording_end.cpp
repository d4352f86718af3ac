#include "crashkit/command/mapped/recording_end.hpp"

#include <functional>

#include "crashkit/explain/image_file.hpp"
#include "crashkit/mapped/record/recorder.hpp"
#include "crashkit/mapped/record/recording_file.hpp"

namespace cinnabar::crash::command {

std::string missing_end_of(const std::string& recording_path, const os::File& tested) {
    sim::SparseBytes recorded;
    uint64_t sector_bytes = 0;
    bool has_problem = false;
    const auto played =
        play_recording_file(recording_path, std::identity(), [&](const Event& event) {
            apply_to_image(event, recorded);
            if (event.kind >= Event::Kind::problem) has_problem = true;
            if (event.kind != Event::Kind::print) sector_bytes = event.sector_bytes;
        });
    const auto named = os::status_of(tested.path());
    const auto status = tested.status();
    if (!played || has_problem || !status || (named && !os::is_same_file(named, *status)))
        return "";
    const auto content = explain::read_sparse_file(tested);
    if (!content || content->size() == 0 || content->size() != recorded.size()) return "";

    std::string missing;
    Recorder recorder([&](const Event& event) {
        if (event.kind > Event::Kind::content) missing += encoded(event);
    });
    recorder.tear_by(sector_bytes);
    recorder.find_data_with([&] { return content->view().pages(); });
    recorder.attach(content->bytes(), recorded.view(), Domain::cache_line);
    recorder.end();
    return missing;
}

}  // namespace cinnabar::crash::command
