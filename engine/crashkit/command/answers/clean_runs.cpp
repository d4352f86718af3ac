#include "crashkit/command/answers/clean_runs.hpp"

#include <algorithm>
#include <filesystem>

#include "base/throwing.hpp"
#include "crashkit/command/launcher.hpp"
#include "crashkit/explain/image_file.hpp"
#include "crashkit/mapped/record/file_before.hpp"
#include "os/child_process.hpp"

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

// The longest end of `text` that begins with one of its lines, and that `other` ends with too.
std::string_view common_last_lines(std::string_view text, std::string_view other) {
    while (!other.ends_with(text))
        text.remove_prefix(std::min(text.find('\n'), text.size() - 1) + 1);
    return text;
}

// The regular files at or below the path.
std::vector<fs::path> files_of(const fs::path& path) {
    if (!fs::is_directory(path))
        return fs::exists(path) ? std::vector{path} : std::vector<fs::path>();
    std::vector<fs::path> files;
    for (const fs::directory_entry& entry : fs::recursive_directory_iterator(path))
        if (entry.is_regular_file()) files.push_back(entry.path());
    return files;
}

bool has_data(const fs::path& path) {
    const auto content = explain::read_sparse_file(value_of(os::File::open(path)));
    bool is_so = !content;
    if (content)
        content->view().for_each_page(content->view().pages(), [&](uint64_t, Bytes page) {
            is_so = is_so || !sim::is_zero(page);
        });
    return is_so;
}

auto versions_of(const fs::path& path) {
    std::map<fs::path, std::pair<uintmax_t, fs::file_time_type>> versions;
    for (const fs::path& file : files_of(path))
        versions[file] = {fs::file_size(file), fs::last_write_time(file)};
    return versions;
}

// The parent of `to` has nothing else afterwards, since a program may create files beside its data.
// Unlike fs::copy, cp keeps holes, owners, hard links and named pipes.
void copy_alone(const fs::path& from, const fs::path& to) {
    fs::remove_all(to.parent_path());
    fs::create_directories(to.parent_path());
    if (!fs::exists(from)) return;
    const auto copy = value_of(os::ChildProcess::fork([&] { execute({"cp", "-a", from, to}); }));
    if (copy->wait() != 0)
        throw_error(Errc::io, "'" + from.native() + "' cannot be copied to '" + to.native() + "'");
}

}  // namespace

CleanRuns::CleanRuns(const Program& program, const Script& script, const std::string& tested,
                     std::string folder, std::chrono::milliseconds time_max)
    : program_(program),
      script_(script),
      tested_(resolved(tested)),
      folder_(std::move(folder)),
      name_(resolved(tested).filename()),
      time_max_(time_max) {
    fs::remove_all(folder_);
    refuse_outward_links(tested_);
    copy_alone(tested_, initial());
    has_initial_data_ = std::ranges::any_of(files_of(initial()), has_data);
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
    if (!skipped && !with_all_) {
        const auto before = versions_of(tested_);
        with_all_ = run_script();
        if (versions_of(tested_) != before)
            throw_error(Errc::invalid_argument,
                        "there is no verdict, because the program has changed '" + tested_ +
                            "' when it was given a copy; it must use the path in its arguments, "
                            "and no path that is stored elsewhere");
    }
    if (!skipped) return *with_all_;
    if (const auto known = without_.find(*skipped); known != without_.end()) return known->second;
    if (bytes_without_ > kRememberedBytesMax) {
        without_.clear();
        bytes_without_ = 0;
    }
    const Answers& answers = without_.emplace(*skipped, run_script()).first->second;
    bytes_without_ += answers.output.size();
    return answers;
}

Answers CleanRuns::restarted(size_t index, Skipped skipped) {
    run(script_.input(0, index, skipped));
    return restart(script_.input(index, script_.size()));
}

// A run that ends before that line has the same output so far. What the program prints at its end
// is what a restart without input has in common with the whole run.
size_t CleanRuns::offset_of(size_t index, Skipped skipped) {
    const bool is_end = index == script_.size();
    if (!is_end && skipped && index <= *skipped + 1) return offset_of(std::min(index, *skipped));
    if (const auto known = offsets_.find({index, skipped}); known != offsets_.end())
        return known->second;
    const std::string other =
        (is_end ? restarted(index, skipped) : run(script_.input(0, index, skipped))).output;
    const std::string& output = whole(skipped).output;
    const auto equal_bytes = std::ranges::mismatch(other, output).in1 - other.begin();
    return offsets_[{index, skipped}] =
               is_end ? output.size() - common_last_lines(other, output).size()
                      : static_cast<size_t>(equal_bytes);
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
