#include "crashkit/mapped/recover/recovered_image.hpp"

namespace cinnabar::crash {

namespace {

RecoveredImage* the_recovered = nullptr;

}  // namespace

RecoveredImage::RecoveredImage(std::span<std::byte> memory, Domain domain, Recorder& recorder)
    : memory_(memory), before_(memory.begin(), memory.end()), domain_(domain), recorder_(recorder) {
    the_recovered = this;
}

RecoveredImage::~RecoveredImage() {
    the_recovered = nullptr;
}

std::optional<RecoveredImage::Part> RecoveredImage::attached(std::span<std::byte> memory,
                                                             Domain domain) {
    RecoveredImage* image = the_recovered;
    if (image == nullptr || !image->contains(memory) || ::getpid() != image->process_ ||
        std::this_thread::get_id() != image->thread_)
        return std::nullopt;
    if (domain != image->domain_ && !image->refused_) {
        image->refused_ = true;
        image->recorder_.misuse(
            "recovery attaches a region to its image in a different persistence domain than the "
            "workload used");
    }
    if (image->refused_) return std::nullopt;
    if (!image->told_) {
        image->recorder_.attach(image->memory_, sim::SparseView(image->before_), domain);
        image->told_.emplace(image->memory_, 0, image->recorder_);
    }
    return Part{&image->recorder_, static_cast<uint64_t>(memory.data() - image->memory_.data())};
}

bool RecoveredImage::contains(std::span<const std::byte> memory) const {
    return memory.data() >= memory_.data() &&
           memory.data() + memory.size() <= memory_.data() + memory_.size();
}

}  // namespace cinnabar::crash
