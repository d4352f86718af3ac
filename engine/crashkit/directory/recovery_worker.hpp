// A process that traces the recoveries of one slot, one at a time. It is forked from the driver,
// and cannot use the recording's sectors.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "crashkit/directory/context.hpp"
#include "crashkit/directory/directory_image.hpp"
#include "crashkit/directory/subject.hpp"

namespace cinnabar::crash::directory {

struct Recovered {
    Ending ending;
    std::string said;
    ImageChanges changes;
    bool has_opened_its_image = false;
    bool found_address_in_use = false;
    std::string original_opened;  // a file that the workload changed, outside of the image
};

std::string image_path(const Places& places, uint32_t slot);
// The body of a recovery's process.
int run_recovery(const Context& context, Subject& subject, uint32_t slot, std::string_view printed,
                 int output);

// Its functions throw Failed. The destructor kills the process, and with it the recovery. The owner
// reaps them.
class RecoveryWorker {
  public:
    RecoveryWorker(const Context& context, const Recording& recording, Subject& subject,
                   uint32_t slot);
    RecoveryWorker(const RecoveryWorker&) = delete;
    RecoveryWorker& operator=(const RecoveryWorker&) = delete;
    ~RecoveryWorker();

    void start(std::string_view printed);
    // It becomes readable when the recovery has ended.
    int descriptor() const { return socket_.get(); }
    Recovered finish();

  private:
    pid_t process_ = 0;
    os::Descriptor socket_{-1};
};

}  // namespace cinnabar::crash::directory
