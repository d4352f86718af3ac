// A workload is a sequence of numbered steps. Its files must always hold the result of the first N
// steps, where N includes every step that was acknowledged. It uses only the public headers, and
// keeps its files in the current directory.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <stdexcept>
#include <string>
#include <string_view>

#include "cinnabar/log.hpp"

namespace cinnabar::faults {

// It is in memory that the writers share with their parent, so no fault of the disk affects it.
struct Progress {
    std::atomic<uint64_t> begun = 0;         // The number of steps that may have had an effect.
    std::atomic<uint64_t> acknowledged = 0;  // The number of steps that must survive.
    std::atomic<uint64_t> backed_up = 0;     // The number of steps that the backup must hold.
    std::atomic<uint64_t> before_base = 0;   // So many were released before the first backup.
    std::atomic<uint32_t> incarnation = 0;   // The highest one that was handed out.

    void acknowledge(uint64_t steps) {
        uint64_t before = acknowledged;
        while (before < steps && !acknowledged.compare_exchange_weak(before, steps)) {
        }
    }
};

// An object serves one process. Its methods throw Refused or Wrong.
class Workload {
  public:
    explicit Workload(Progress& progress) : progress_(progress) {}
    virtual ~Workload() = default;

    virtual void create() = 0;
    // Relies on a mirror or a backup, as after the loss of a file. It is called before open().
    virtual void use_copies(uint64_t /*random*/) {}
    // Recovers, verifies all data, and returns the number of steps that it holds.
    virtual uint64_t open() = 0;
    // Does a step, and acknowledges the steps that the library has called durable.
    virtual void step(uint64_t number) = 0;
    virtual void close() = 0;

  protected:
    Progress& progress() const { return progress_; }

  private:
    Progress& progress_;
};

// These return null for a name that is not theirs.
std::unique_ptr<Workload> log_workload(std::string_view name, Progress& progress);
std::unique_ptr<Workload> node_workload(std::string_view name, Progress& progress);

// The library has returned an error.
struct Refused : std::runtime_error {
    using std::runtime_error::runtime_error;
};

// The files hold something that no sequence of steps has written.
struct Wrong : std::runtime_error {
    using std::runtime_error::runtime_error;
};

template <class T>
T must(Result<T> result) {
    if (!result) throw Refused(result.error().message);
    if constexpr (!std::is_void_v<T>) return std::move(*result);
}

inline constexpr char kPool[] = "pool";
inline constexpr uint64_t kPoolBytes = uint64_t{8} << 20;  // At its creation.
inline constexpr uint64_t kSegmentBytes = uint64_t{64} << 10;
inline constexpr uint64_t kValueBytesMax = 12'000;

// The data of a step. It begins with the step's number, and is shorter or longer than a page.
std::string value_of(uint64_t number);
// Returns the number of the step that wrote this value. Throws Wrong if no step did.
uint64_t number_of(Bytes value);

inline Bytes bytes_of(std::string_view text) {
    return std::as_bytes(std::span(text));
}

// Creates kPool so that all of its free segments are in a grown part, whose blocks were never
// written.
void create_grown_pool(uint64_t free_segments);
// Throws Wrong if Log::check finds corruption, even if a mirror could repair it.
void expect_sound(const Log& log);

}  // namespace cinnabar::faults
