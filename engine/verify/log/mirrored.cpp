#include "verify/log/mirrored.hpp"

#include <algorithm>

#include "medium/mirrored_medium.hpp"
#include "pool/mirror/compare_copies.hpp"
#include "verify/log/oracle.hpp"

namespace cinnabar::trials {

namespace {

struct MirroredWorld : SimWorld {
    using Medium = medium::Mirrored<CrashMedium&>;
};

// This stands for the sync of both files. It is not one of the engine's calls, so the rules about
// those begin anew afterwards.
Result<void> sync_files(CrashMedium& medium) {
    if (medium.pending().empty()) return {};
    const Bytes all = medium.live();
    Result<void> done;
    if (medium.domain() == Domain::page) {
        done = medium.sync(Site::none, all.data(), all.size());
    } else {
        medium.flush(Site::none, all.data(), all.size());
        medium.fence(Site::none);
    }
    medium.kill();
    return done;
}

}  // namespace

Result<std::shared_ptr<log::WritableEngine>> open_mirrored(Life& life,
                                                           const log::EngineOptions& options,
                                                           OpenReport& report) {
    const pool::Space& space = life.pool().space();
    if (auto done = sync_files(life.medium()); !done) return fail(std::move(done.error()));
    for (const pool::Difference& one : compare_copies(space, pool::Scope::recovery)) {
        std::byte* const file = one.wrong == pool::Side::pool ? space.base : space.mirror;
        const uint64_t offset = one.range.offset_bytes;
        life.medium().copy(Site::none, file + offset, space.in(opposite(one.wrong), offset),
                           one.range.length_bytes);
    }
    if (auto done = sync_files(life.medium()); !done) return fail(std::move(done.error()));

    struct Opened {
        Opened(const pool::Space& space, CrashMedium& under)
            : medium(Bytes(space.base, space.mirror), space.mirror, under) {}

        MirroredWorld::Medium medium;
        std::unique_ptr<log::WritableEngine> engine;
    };
    const auto opened = std::make_shared<Opened>(space, life.medium());
    auto engine = Engine<MirroredWorld>::open(space, opened->medium, options, report);
    if (!engine) return fail(std::move(engine.error()));
    opened->engine = std::move(*engine);
    return std::shared_ptr<log::WritableEngine>(opened, opened->engine.get());
}

std::string check_each_file(Life& life, const History& history) {
    for (const pool::Side side : {pool::Side::pool, pool::Side::mirror}) {
        SimPool file = life.pool().alone(side);
        Life alone(file, {.domain = life.options().domain, .spares = 0});
        if (const std::string wrong = recover_and_compare(file, alone, history); !wrong.empty())
            return (side == pool::Side::pool ? "without the mirror, " : "in the mirror alone, ") +
                   wrong;
    }
    return "";
}

std::string check_equal_files(Life& life) {
    const pool::Space& space = life.pool().space();
    if (const auto found = compare_copies(space, pool::Scope::all); !found.empty())
        return "after recovery the files differ at byte " +
               std::to_string(found[0].range.offset_bytes);
    const auto stream = life.any_engine().stream("s");
    const uint64_t end = stream->appended();
    if (end % format::frame_space(space.segment_bytes) == 0) return "";
    auto last = stream->pin(end);
    if (!last) return last.error().message;
    last->pin.reset();
    const uint64_t offset = last->life.offset_of(end);
    return format::all_zero(space.in(pool::Side::mirror, last->file_offset + offset),
                            space.segment_bytes - offset)
               ? ""
               : "recovery leaves torn frames in the mirror";
}

}  // namespace cinnabar::trials
