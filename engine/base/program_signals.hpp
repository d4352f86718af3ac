// The library's threads block the program's signals, and a child process inherits the mask of the
// thread that starts it. posix_spawn and system run no fork handlers, so only that thread can give
// the child the program's mask.
#pragma once

#include <csignal>

namespace cinnabar {

// While it exists, a thread of the library has the program's mask. It changes no other thread.
class ProgramSignals {
  public:
    // Takes the calling thread's mask as the program's, unless the thread is the library's.
    static void note_mask();
    // The same, unless a mask has been noted.
    static void note_first_mask();

    // A switch of the mask costs two system calls. While this exists, the thread keeps the
    // program's mask from one ProgramSignals to the next. It must end before the thread is idle.
    class Batch {
      public:
        Batch();
        Batch(const Batch&) = delete;
        Batch& operator=(const Batch&) = delete;
        ~Batch();

      private:
        const bool is_outermost_;
    };

    ProgramSignals();
    ProgramSignals(const ProgramSignals&) = delete;
    ProgramSignals& operator=(const ProgramSignals&) = delete;
    ~ProgramSignals();

  private:
    const bool is_switched_;
};

// All signals but those that a thread's own faults raise.
sigset_t mask_of_library();

}  // namespace cinnabar
