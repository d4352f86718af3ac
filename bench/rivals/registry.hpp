// The makers of the engines; registry.cpp knows which of them are in this build.
#pragma once

#include <memory>

#include "rivals/engine.hpp"
#include "rivals/lane.hpp"

namespace cinnabar {
enum class Writers : uint8_t;
}

namespace cinnabar::bench {

// What a pool needs beside a small area; beside a large one segments are larger too, by an eighth
// of it at most.
inline constexpr uint32_t kLogBeside_mib = 10;
// On a disk, areas are small and threads are many, so each stream's open segment needs extra room.
inline constexpr uint32_t kStreamsBeside_mib = 20;
inline constexpr uint32_t kTxBeside_mib = 10;

enum class FileSync : uint8_t { fdatasync, o_dsync };

std::unique_ptr<Engine> make_floor();
std::unique_ptr<Engine> make_msync();
std::unique_ptr<Engine> make_file(FileSync sync, Framing framing = {});
std::unique_ptr<Engine> make_direct(bool writes_frames);
std::unique_ptr<Engine> make_pmemobj_tx();
std::unique_ptr<Engine> make_pmemlog(bool grouped);  // grouped: pmemlog_appendv, a force each
std::unique_ptr<Engine> make_io_uring();
// One writer: a stream for each thread. `forced_cached`: forced frames go through the caches.
std::unique_ptr<Engine> make_cinnabar(Writers writers, bool forced_cached);
// Never emulates persistent memory, whatever the Setup says.
std::unique_ptr<Engine> make_cinnabar_disk(Writers writers);
std::unique_ptr<Engine> make_cinnabar_in_flight();
std::unique_ptr<Engine> make_cinnabar_batch();

}  // namespace cinnabar::bench
