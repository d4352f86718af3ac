#include "crashkit/mapped/record/recording_file.hpp"

#include <sys/mman.h>

#include <algorithm>
#include <atomic>
#include <fstream>

#include "base/system_page.hpp"

namespace cinnabar::crash {

namespace {

// A text that an earlier event had is stored as this byte and its number.
constexpr char kRepeatedText = '\0';

}  // namespace

bool RecordingWriter::create() {
    if (file_.get(O_CREAT | O_EXCL) < 0 || !map_next_window()) return false;
    header_ = reinterpret_cast<RecordingHeader*>(window_.data());
    window_used_ = sizeof(RecordingHeader);
    return true;
}

// The blocks are allocated first, because a store to a hole in a full file system raises SIGBUS.
bool RecordingWriter::map_next_window() {
    const uint64_t bytes =
        whole_pages_of(std::clamp<uint64_t>(file_bytes_ / 4, system_page_bytes(), 1 << 20));
    const auto offset = static_cast<off_t>(file_bytes_);
    const int file = file_.get();
    if (file < 0) return false;
    if (const int error = ::posix_fallocate(file, offset, static_cast<off_t>(bytes)); error != 0) {
        errno = error;
        return false;
    }
    void* at = ::mmap(nullptr, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, file, offset);
    if (at == MAP_FAILED) return false;
    ::madvise(at, bytes, MADV_DONTFORK);
    if (file_bytes_ > window_.size()) ::munmap(window_.data(), window_.size());
    window_ = {static_cast<char*>(at), bytes};
    window_used_ = 0;
    file_bytes_ += bytes;
    return true;
}

bool RecordingWriter::append(Event event) {
    if (const auto [known, is_new] = text_numbers_.try_emplace(event.text, text_numbers_.size());
        !is_new)
        event.text = kRepeatedText + std::to_string(known->second);
    const std::string bytes = encoded(event);
    for (size_t done = 0; done < bytes.size();) {
        if (window_used_ == window_.size() && !map_next_window()) return false;
        const size_t part = bytes.copy(&window_[window_used_], window_.size() - window_used_, done);
        window_used_ += part;
        done += part;
    }
    const uint64_t events = header_->events + 1;
    if (event.makes_durable()) std::atomic_ref(header_->until_durable).store(events);
    std::atomic_ref(header_->events).store(events);
    if (event.kind == Event::Kind::end) header_->has_ended = 1;
    return true;
}

void RecordingWriter::discard() {
    if (header_ == nullptr) return;
    *std::exchange(header_, nullptr) = {};
    (void)os::File(file_.get(), path()).resize(0);
}

void apply_to_image(const Event& event, sim::SparseBytes& image) {
    using Kind = Event::Kind;
    if (event.kind == Kind::attach) image = sim::SparseBytes(event.number);
    if (event.kind != Kind::content && event.kind != Kind::store) return;
    const Bytes bytes = std::as_bytes(std::span(event.bytes));
    size_t used = 0;
    for (const auto& [offset, length] : event.ranges)
        image.write(offset, bytes.subspan(std::exchange(used, used + length), length));
}

Result<void> play_recording_file(const std::string& path,
                                 const std::function<std::string(const std::string&)>& readable,
                                 const Sink& sink) {
    std::ifstream file(path, std::ios::binary);
    RecordingHeader left;
    const bool has_header = !file.read(reinterpret_cast<char*>(&left), sizeof left).fail();
    std::vector<std::string> texts;
    play_recording(file, [&](Event event) {
        if (left.events == 0) return;
        --left.events;
        // A packed place differs for each call stack, although its readable text may not.
        const bool is_repeated = event.text.starts_with(kRepeatedText);
        event.stack = is_repeated ? std::stoul(event.text.substr(1)) : texts.size();
        if (!is_repeated) texts.push_back(readable(event.text));
        event.text = texts.at(event.stack);
        sink(event);
    });
    if (has_header && left.events == 0) return {};
    return fail(Errc::io, "'" + path + "' cannot be read");
}

}  // namespace cinnabar::crash
