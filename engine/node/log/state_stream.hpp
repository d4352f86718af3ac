// The stream that holds the large checkpoint states of one participant, each as one record.
//
// A stream of its own keeps a long write away from commits, and gives the space of an unfinished
// state back at once. It is added with the participant's first large state. Has no state of its
// own.
#pragma once

#include <optional>
#include <string>

#include "cinnabar/log.hpp"
#include "node/log/records.hpp"

namespace cinnabar::node {

class StateStream {
  public:
    StateStream(Log& log, ServiceId participant);

    // False if the stream is yet to be added, and the pool's tables are full.
    bool is_available() const;
    // Begins a state's record and writes its id. Errors: as Log::add_stream and Log::add_service.
    Result<RecordWriter> begin(const StateId& id);

    // A state that is being read. The reader has the pieces after the first.
    struct Found {
        Reader reader;
        Lsn lsn;
        uint64_t bytes = 0;
        Bytes first_piece;
    };
    // Returns nothing if the state's record was never finished. Errors: as Reader::next.
    Result<std::optional<Found>> find(const StateId& id) const;

    // Releases the states before the one at `lsn`, or all of them.
    Result<void> release(std::optional<Lsn> lsn);
    Result<void> remove();
    // Removes the streams of participants whose removal was interrupted.
    static Result<void> remove_orphans(Log& log);

  private:
    std::optional<ServiceInfo> row() const;

    Log& log_;
    const std::string name_;
};

}  // namespace cinnabar::node
