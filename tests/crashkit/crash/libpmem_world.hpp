// The engine on a medium that flushes by libpmem's functions, as libpmemobj does: so the kit sees
// all that it stores. And a Log on it.
#pragma once

#include <libpmem.h>

#include <functional>
#include <memory>
#include <string>
#include <utility>

#include "crashkit/crash/pool_file.hpp"
#include "log/engine.hpp"
#include "log/log_core.hpp"
#include "log/pmem_world.hpp"

namespace kit_test {

// Stores as production does.
class LibpmemMedium : public cinnabar::medium::PmemMedium {
  public:
    LibpmemMedium() : PmemMedium(cinnabar::Domain::cache_line) {}
    void flush(cinnabar::Site, const std::byte* from, size_t length) { pmem_flush(from, length); }
    void fence(cinnabar::Site) { pmem_drain(); }
};

using LibpmemWorld = cinnabar::log::WorldOn<LibpmemMedium>;

inline cinnabar::log::EngineOptions libpmem_engine() {
    cinnabar::log::EngineOptions options;
    options.spares_max = 8;
    options.forced_cached = true;
    options.parallel_for = [](size_t count, const std::function<void(size_t)>& piece) {
        for (size_t i = 0; i < count; ++i) piece(i);
    };
    return options;
}

class LibpmemCore : public cinnabar::LogCore {
  public:
    explicit LibpmemCore(const std::string& path) : LogCore(open_emulated(path)) {
        auto engine = must(cinnabar::log::Engine<LibpmemWorld>::open(pool_->space(), medium_,
                                                                     libpmem_engine(), report_));
        must(pool_->keep_medium());
        must(start(std::move(engine)));
    }

  private:
    LibpmemMedium medium_;
};

inline cinnabar::Log open_log(const std::string& path) {
    return cinnabar::LogCore::as_log(std::make_shared<LibpmemCore>(path));
}

}  // namespace kit_test
