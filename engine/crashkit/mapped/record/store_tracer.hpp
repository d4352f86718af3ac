// What the interposer and a tracer of the workload's own instructions need of each other. This base
// class traces nothing. Apart from after_mapping(), the caller holds the RecordingLock.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>

#include "crashkit/mapped/record/call_places.hpp"

namespace cinnabar::crash {

class StoreTracer {
  public:
    virtual ~StoreTracer() = default;

    // It follows every mmap. `is_candidate` is true for a shared mapping of a file to test.
    virtual void after_mapping(void* /*at*/, size_t /*length*/, bool /*is_candidate*/) {}
    virtual void before_call(const Call& /*call*/, const std::string& /*place*/) {}
    virtual void after_call() {}
    virtual void before_end() {}
    // The result changes whenever a mapping may have been removed or replaced, if that is known.
    virtual std::optional<uint64_t> mapping_changes() const { return std::nullopt; }
    // The range's offset in the tested file, if that is known without asking the kernel.
    virtual std::optional<uint64_t> offset_of(const void* /*at*/, size_t /*length*/) {
        return std::nullopt;
    }
    // If stores to the range are traced, returns an address of the same bytes where they are not.
    virtual void* alias_of(const void* /*at*/, size_t /*length*/) { return nullptr; }
};

}  // namespace cinnabar::crash
