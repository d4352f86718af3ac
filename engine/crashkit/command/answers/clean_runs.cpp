#include "crashkit/command/answers/clean_runs.hpp"

#include <algorithm>
#include <filesystem>

#include "base/throwing.hpp"
#include "crashkit/explain/image_file.hpp"
#include "crashkit/mapped/record/file_before.hpp"

namespace cinnabar::crash::command {

namespace {

namespace fs = std::filesystem;

constexpr size_t kRememberedBytesMax = size_t{256} << 20;

fs::path resolved(const std::string& path) {
    const fs::path found = without_links(path);
    return found.has_filename() ? found : found.parent_path();
}

// A run on the copy would write through such a link to the user's own data.
void refuse_outward_links(const fs::path& tested) {
    if (!fs::is_directory(tested)) return;
    for (const fs::directory_entry& entry : fs::recursive_directory_iterator(tested)) {
        if (!entry.is_symlink()) continue;
        const fs::path target = fs::read_symlink(entry);
        const fs::path inside = entry.path().lexically_relative(tested).parent_path() / target;
        if (target.is_absolute() || *inside.lexically_normal().begin() == "..")
            throw_error(Errc::invalid_argument,
                        "--operations: the link '" + entry.path().native() +
                            "' would lead out of a copy; replace it with its target");
    }
}

void copy_sparsely(const fs::path& from, const fs::path& to) {
    const auto content = explain::read_sparse_file(value_of(os::File::open(from)));
    if (!content) throw_error(Errc::io, "'" + from.native() + "' cannot be read");
    value_of(explain::write_file(to, content->view()));
}

// The parent of `to` has nothing else afterwards, since a program may create files beside its data.
void copy_alone(const fs::path& from, const fs::path& to) {
    try {
        fs::remove_all(to.parent_path());
        fs::create_directories(to.parent_path());
        if (!fs::exists(from)) return;
        if (fs::is_regular_file(from)) return copy_sparsely(from, to);
        refuse_outward_links(from);
        fs::copy(from, to, fs::copy_options::recursive | fs::copy_options::copy_symlinks);
    } catch (const fs::filesystem_error& error) {
        throw_error(Errc::io, "'" + from.native() + "' cannot be copied to '" + to.native() +
                                  "': " + error.code().message());
    }
}

}  // namespace

CleanRuns::CleanRuns(const Program& program, const Script& script, const std::string& tested,
                     std::string folder, std::chrono::milliseconds time_max)
    : program_(program),
      script_(script),
      folder_(std::move(folder)),
      name_(resolved(tested).filename()),
      time_max_(time_max) {
    fs::remove_all(folder_);
    copy_alone(resolved(tested), initial());
    std::error_code absent;
    has_initial_data_ = !fs::is_empty(initial(), absent) && !absent;
}

CleanRuns::~CleanRuns() {
    std::error_code ignored;
    fs::remove_all(folder_, ignored);
}

Answers CleanRuns::run(std::string_view input) {
    copy_alone(initial(), copy());
    return restart(input);
}

Answers CleanRuns::restart(std::string_view input) {
    return value_of(program_.run(copy(), input, time_max_));
}

const Answers& CleanRuns::whole(Skipped skipped) {
    const auto run_script = [&] { return run(script_.input(0, script_.size(), skipped)); };
    if (!skipped) return with_all_ ? *with_all_ : with_all_.emplace(run_script());
    if (const auto known = without_.find(*skipped); known != without_.end()) return known->second;
    if (bytes_without_ > kRememberedBytesMax) {
        without_.clear();
        bytes_without_ = 0;
    }
    const Answers& answers = without_.emplace(*skipped, run_script()).first->second;
    bytes_without_ += answers.output.size();
    return answers;
}

// A run that ends before that line has the same output so far. What it prints at its end may begin
// like the next answer, so only whole lines count, unless its output ends with a prompt.
size_t CleanRuns::offset_of(size_t index, Skipped skipped) {
    if (skipped && index <= *skipped + 1) return offset_of(std::min(index, *skipped));
    if (const auto known = offsets_.find({index, skipped}); known != offsets_.end())
        return known->second;
    const std::string shorter = run(script_.input(0, index, skipped)).output;
    const std::string& output = whole(skipped).output;
    auto offset = static_cast<size_t>(std::ranges::mismatch(shorter, output).in1 - shorter.begin());
    if (offset < shorter.size()) offset = std::string_view(shorter.data(), offset).rfind('\n') + 1;
    return offsets_[{index, skipped}] = offset;
}

size_t CleanRuns::index_at(size_t offset, Skipped skipped) {
    size_t first = 0, last = script_.size();
    while (first < last) {
        const size_t middle = first + (last - first) / 2;
        if (offset_of(middle + 1, skipped) > offset)
            last = middle;
        else
            first = middle + 1;
    }
    return first;
}

}  // namespace cinnabar::crash::command
