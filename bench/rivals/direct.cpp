// The floor of a disk: one write with O_DIRECT and O_DSYNC over blocks that were written before.
// The records are laid out in whole blocks beforehand, so a force copies nothing.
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
    DirectWorker(int fd, Lane lane, const Records& records, unsigned thread)
        : fd_(fd),
          lane_(lane),
          cycle_(records.cycle()),
          stride_(kWholeBlocks.framed(records.bytes_max()) / kFileBlock),
          blocks_(cycle_ * stride_) {
        for (size_t place = 0; place < cycle_; ++place) {
            const Bytes record = records.at(thread, place);
            std::memcpy(blocks_[place * stride_].bytes.data(), record.data(), record.size());
        }
    }

    void append(Bytes record, bool /*force*/) {
        const Block& first = blocks_[lane_.next_index() % cycle_ * stride_];
        const uint64_t length = kWholeBlocks.framed(record.size());
        if (::pwrite(fd_, &first, length, static_cast<off_t>(lane_.take(length))) !=
            static_cast<ssize_t>(length))
            error_ = Error{Errc::io, errno_text("pwrite"), {}, {}};
        ++work_.fences;
        work_.medium_bytes += length;
    }

    uint64_t fits(uint64_t bytes) const { return lane_.left() / kWholeBlocks.framed(bytes); }
    const std::optional<Error>& error() const { return error_; }
    Work work() const { return work_; }
    Lane& lane() { return lane_; }

  private:
    struct alignas(kFileBlock) Block {
        std::array<std::byte, kFileBlock> bytes;
    };

    int fd_;
    Lane lane_;
    size_t cycle_;
    size_t stride_;  // The blocks for each record.
    std::vector<Block> blocks_;
    Work work_;
    std::optional<Error> error_;
};

class DirectEngine final : public FileEngine<DirectWorker> {
  public:
    DirectEngine()
        : FileEngine(O_DIRECT | O_DSYNC, "pwrite with O_DIRECT and O_DSYNC", kWholeBlocks) {}

  protected:
    Result<DirectWorker> make_worker(Lane lane) override {
        return DirectWorker(fd(), lane, *records_, static_cast<unsigned>(seats_.size()));
    }
};

}  // namespace

std::unique_ptr<Engine> make_direct() {
    return std::make_unique<DirectEngine>();
}

}  // namespace cinnabar::bench
