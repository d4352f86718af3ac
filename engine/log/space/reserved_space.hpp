// What stands behind a Reservation: log space that its stream has promised.
#pragma once

#include "log/write/writable_stream.hpp"

namespace cinnabar {

struct ReservedSpace {
    std::shared_ptr<ReadableStream> stream;
    uint64_t left = 0;  // bytes that appends may still draw

    // Reserves log space, or what an earlier run had reserved (`again`).
    static Result<Reservation> reserve(std::shared_ptr<ReadableStream> stream,
                                       uint64_t record_bytes, uint32_t records, bool again);
    // It is null if the reservation was moved from.
    static ReservedSpace* of(const Reservation& reservation) { return reservation.space_.get(); }

    ReservedSpace(std::shared_ptr<ReadableStream> owner, uint64_t bytes)
        : stream(std::move(owner)), left(bytes) {}
    ReservedSpace(const ReservedSpace&) = delete;
    ReservedSpace& operator=(const ReservedSpace&) = delete;
    ~ReservedSpace() { stream->writer()->unreserve(left); }
};

}  // namespace cinnabar
