// Tells a real failure of a recovery or a restart from one that the tracer has caused.
//
// A signal may go astray in a traced process with several threads: see Observer::note_stray_signal.
// That depends on the schedule, so such a failure does not come each time. Running the program
// without the tracer would prove more, but nothing would then keep it from the tested directory.
#pragma once

#include <functional>
#include <string>

#include "crashkit/directory/context.hpp"

namespace cinnabar::crash::directory {

// For a run that has failed with this message after such a signal. `fails_again` repeats the run.
// If a repetition passes, this throws the Error that the test has no verdict. It does nothing
// after the test's first violation, which that error would hide.
void require_steady_failure(Context& context, const std::string& failure,
                            const std::function<bool()>& fails_again);

}  // namespace cinnabar::crash::directory
