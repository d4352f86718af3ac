// The floor of a disk: one write with O_DIRECT and O_DSYNC over blocks that were written before.
//
// Without frames, the records are laid out in whole blocks beforehand, so a force copies nothing.
// With frames, each is copied after the previous one, and a force writes all blocks that it
// touches.
#include <array>
#include <cstring>
#include <vector>

#include "rivals/file_engine.hpp"
#include "rivals/registry.hpp"

namespace cinnabar::bench {

namespace {

constexpr Framing kWholeBlocks{0, kFileBlock};

class DirectWorker {
  public:
    DirectWorker(int fd, Framing framing, Lane lane, const Records& records, unsigned thread)
        : fd_(fd),
          framing_(framing),
          lane_(lane),
          cycle_(has_frames() ? 1 : records.cycle()),
          stride_(kWholeBlocks.framed(framing.framed(records.bytes_max())) / kFileBlock + 1),
          blocks_(cycle_ * stride_) {
        for (size_t place = 0; place < cycle_; ++place) {
            const Bytes record = records.at(thread, place);
            std::memcpy(buffer(place), record.data(), record.size());
        }
    }

    void append(Bytes record, bool /*force*/) {
        std::byte* const from = buffer(lane_.next_index() % cycle_);
        const uint64_t length = framing_.framed(record.size()), at = lane_.take(length);
        const uint64_t before = at % kFileBlock, whole = blocks_bytes(at, length);
        if (has_frames())
            std::memcpy(from + before + framing_.header_bytes, record.data(), record.size());
        if (::pwrite(fd_, from, whole, static_cast<off_t>(at - before)) !=
            static_cast<ssize_t>(whole))
            error_ = Error{Errc::io, errno_text("pwrite"), {}, {}};
        // The next frame may begin in the last block.
        if (has_frames() && whole > kFileBlock)
            std::memcpy(from, from + whole - kFileBlock, kFileBlock);
        ++work_.fences;
        work_.medium_bytes += whole;
    }

    uint64_t fits(uint64_t bytes) const { return lane_.left() / framing_.framed(bytes); }
    const std::optional<Error>& error() const { return error_; }
    Work work() const { return work_; }
    Lane& lane() { return lane_; }

  private:
    struct alignas(kFileBlock) Block {
        std::array<std::byte, kFileBlock> bytes;
    };

    bool has_frames() const { return framing_.header_bytes != 0; }
    std::byte* buffer(size_t place) {
        return reinterpret_cast<std::byte*>(&blocks_[place * stride_]);
    }

    int fd_;
    Framing framing_;
    Lane lane_;
    size_t cycle_;
    size_t stride_;  // The blocks for each record.
    std::vector<Block> blocks_;
    Work work_;
    std::optional<Error> error_;
};

class DirectEngine final : public FileEngine<DirectWorker> {
  public:
    explicit DirectEngine(Framing framing)
        : FileEngine(O_DIRECT | O_DSYNC, "pwrite with O_DIRECT and O_DSYNC", framing) {}

  protected:
    Result<DirectWorker> make_worker(Lane lane) override {
        return DirectWorker(fd(), framing(), lane, *records_, static_cast<unsigned>(seats_.size()));
    }
};

}  // namespace

std::unique_ptr<Engine> make_direct(bool writes_frames) {
    return std::make_unique<DirectEngine>(writes_frames ? kFrames : kWholeBlocks);
}

}  // namespace cinnabar::bench
