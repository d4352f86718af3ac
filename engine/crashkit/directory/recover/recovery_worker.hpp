// A process that traces the recoveries of one slot, one at a time. It is forked from the driver,
// and cannot use the recording's sectors.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "crashkit/directory/context.hpp"
#include "crashkit/directory/recover/directory_image.hpp"
#include "crashkit/directory/subject.hpp"
#include "os/worker_process.hpp"

namespace cinnabar::crash::directory {

struct Recovered {
    Ending ending;
    std::string said;
    ImageChanges changes;
    bool has_opened_its_image = false;
    bool has_opened_a_file = false;  // of its image
    bool has_connected = false;
    bool has_bound = false;         // a socket, as a server does
    bool has_stray_signal = false;  // See Observer::note_stray_signal.
    bool found_address_in_use = false;
    std::string original_opened;  // a file that the workload changed, outside of the image
};

std::string image_path(const Places& places, uint32_t slot);
// A recovery's process calls it first.
void confine_recovery(const Context& context, uint32_t slot);

// The worker runs one recovery for each request, which holds the workload's output so far. A
// recovery is killed with its worker, and the owner reaps it. These functions throw Error.
os::WorkerProcess start_recovery_worker(const Context& context, const Recording& recording,
                                        Subject& subject, uint32_t slot);
void request_recovery(const os::WorkerProcess& worker, std::string_view printed,
                      std::chrono::milliseconds time_max);
Recovered receive_recovered(const os::WorkerProcess& worker);

}  // namespace cinnabar::crash::directory
