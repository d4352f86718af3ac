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
    bool found_address_in_use = false;
    std::string original_opened;  // a file that the workload changed, outside of the image
};

std::string image_path(const Places& places, uint32_t slot);
// The body of a recovery's process.
int run_recovery(const Context& context, Subject& subject, uint32_t slot, std::string_view printed,
                 int output);

// Its functions throw Failed. The destructor kills the process, and with it the recovery, which
// the owner reaps.
class RecoveryWorker {
  public:
    RecoveryWorker(const Context& context, const Recording& recording, Subject& subject,
                   uint32_t slot);

    void start(std::string_view printed) { worker_.channel().send(printed); }
    // It sends a message when the recovery has ended.
    const os::WorkerProcess& process() const { return worker_; }
    Recovered finish();

  private:
    os::WorkerProcess worker_;
};

}  // namespace cinnabar::crash::directory
