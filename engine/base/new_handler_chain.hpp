// Puts a std::new_handler before the one that is installed, and takes it out again.
//
// Each plug-in of a program may have its own copy of this library, and they may be unloaded in any
// order. A copy that leaves therefore looks for the others, and unlinks itself from the one that
// would call it.
#pragma once

#include <new>

namespace cinnabar {

// Make one static object of it. It is destroyed when the library is unloaded.
class ChainedNewHandler {
  public:
    explicit ChainedNewHandler(std::new_handler own);
    ChainedNewHandler(const ChainedNewHandler&) = delete;
    ChainedNewHandler& operator=(const ChainedNewHandler&) = delete;
    ~ChainedNewHandler();

    // The handler after ours, or null. Any thread may call it.
    static std::new_handler next();

  private:
    const std::new_handler own_;
};

}  // namespace cinnabar
