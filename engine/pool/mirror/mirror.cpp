#include "pool/mirror/mirror.hpp"

#include "pool/pmemobj/metadata.hpp"

namespace cinnabar::pool {

namespace {

Result<std::optional<Pairing>> pairing_of(const std::filesystem::path& named,
                                          const std::filesystem::path& pool) {
    auto pairing = Pairing::find(named);
    if (pairing && pairing->error) return fail(*pairing->error);
    if ((pairing ? pairing->pool.path : named) == pool) return pairing;
    return fail(Errc::io, "the mirror of " + quoted(pool) +
                              " was changed while it was being opened; try again");
}

}  // namespace

Result<std::unique_ptr<Mirror>> Mirror::open(const std::filesystem::path& named,
                                             const PoolLock& of_pool, Scope scope, bool reloads,
                                             std::chrono::steady_clock::time_point deadline) {
    os::File pool = of_pool.file();
    auto found = pairing_of(named, pool.path());
    if (!found) return fail(std::move(found.error()));
    if (!*found) return nullptr;
    auto lock = PoolLock::acquire((*found)->mirror.path, PoolLock::Access::write, deadline);
    if (!lock) return fail(std::move(lock.error()));
    if (reloads) found = (*lock)->reload().and_then([&] { return pairing_of(named, pool.path()); });
    if (!found) return fail(std::move(found.error()));
    const std::optional<Pairing>& pairing = *found;
    if (!pairing) return nullptr;
    std::unique_ptr<Mirror> mirror(new Mirror(std::move(pool), std::move(*lock)));
    for (const os::File& file : {mirror->pool_, mirror->file_})
        if (has_clean_mark(file))
            if (auto done = clear_clean_mark(file); !done) return fail(std::move(done.error()));
    auto repaired = reconcile(*pairing, of_pool, *mirror->lock_, scope);
    if (!repaired) return fail(std::move(repaired.error()));
    mirror->repaired_ = std::move(*repaired);
    mirror->catalogue_offset_ = pairing->catalogue.offset;
    return mirror;
}

// Both files may be corrupt in libpmemobj's bytes, at different places.
Result<Probed> Mirror::probe_and_borrow() {
    std::vector<ByteRange> taken;
    for (;;) {
        auto probed = probe(file_.path(), file_.descriptor());
        if (probed || !probed.error().range) return probed;
        const ByteRange range = *probed.error().range;
        if (range.offset_bytes + range.length_bytes > catalogue_offset_ ||
            std::ranges::find(taken, range) != taken.end() || !copy_range(pool_, file_, range))
            return probed;
        taken.push_back(range);
        borrowed_ = as_difference(Side::mirror, probed.error());
    }
}

Result<void> Mirror::restore_pool(const Error& error) {
    const auto difference = as_difference(Side::pool, error);
    if (!difference) return fail(error);
    const auto sound = probe_and_borrow();
    if (!sound) return fail(error);
    if (auto done = restore_pmemobj_bytes(pool_, file_, *sound); !done)
        return done.error().code == Errc::unsupported_version ? done : fail(error);
    repaired_.push_back(*difference);
    return {};
}

Result<void> Mirror::follow(const Probed& of_pool, Space& space) {
    // What was borrowed may hold a transaction that libpmemobj has rolled back since.
    if (const auto difference =
            borrowed_ ? borrowed_ : check_pmemobj_bytes(pool_.path(), file_.path())) {
        if (auto done = restore_pmemobj_bytes(file_, pool_, of_pool); !done) return done;
        repaired_.push_back(*difference);
    }
    auto probed = probe(file_.path(), file_.descriptor());
    if (!probed) return fail(std::move(probed.error()));
    probed_ = std::move(*probed);
    if (!lock_->is_at(file_.path())) return fail(lost("was replaced while it was being opened"));
    const auto mapped = lock_->open_for_mapping();
    if (!mapped) return fail(mapped.error());
    auto mapping = os::Mapping::map(*mapped, access_for(probed_.domain), of_pool.file_bytes);
    if (!mapping) return fail(std::move(mapping.error()));
    mapping_ = std::move(*mapping);
    growth_.emplace(file_, *mapped, probed_.domain, Bytes(mapping_->base(), mapping_->bytes()));
    watch_.emplace(file_, of_pool.file_bytes);
    space.mirror = mapping_->base();
    space.find_unreadable = os::find_unreadable;

    // libpmemobj may have rolled a row back, and the open may have replaced a superblock.
    const format::Catalogue& catalogue = *space.catalogue;
    for (const Bytes rows : {Bytes(std::as_bytes(std::span(&catalogue.superblock_a, 1))),
                             Bytes(std::as_bytes(std::span(&catalogue.superblock_b, 1))),
                             Bytes(std::as_bytes(std::span(catalogue.streams))),
                             Bytes(std::as_bytes(std::span(catalogue.services))),
                             Bytes(std::as_bytes(std::span(&catalogue.medium, 1)))}) {
        const uint64_t offset = space.offset_of(rows.data());
        if (std::ranges::equal(rows, Bytes(space.in(Side::mirror, offset), rows.size()))) continue;
        if (auto done = write(offset, rows); !done) return done;
    }
    return {};
}

Result<void> Mirror::write(uint64_t offset, Bytes bytes) {
    auto done = file_.write_through(offset, bytes);
    if (!done) has_failed_ = true;
    return done;
}

Result<void> Mirror::replace_unreadable(const Space& space, ByteRange range) const {
    for (const Difference& pages : compare_pages(space, range)) {
        const uint64_t offset = pages.range.offset_bytes;
        const Bytes right(space.in(opposite(pages.wrong), offset), pages.range.length_bytes);
        if (auto done = (pages.wrong == Side::pool ? pool_ : file_).write(offset, right); !done)
            return done;
    }
    return {};
}

Result<uint64_t> Mirror::check_growth(uint64_t present_bytes, uint64_t wanted_bytes) const {
    return growth_->check(present_bytes, wanted_bytes);
}

Result<void> Mirror::resize(uint64_t present_bytes, uint64_t file_bytes) {
    const auto [least, most] = std::minmax(present_bytes, file_bytes);
    watch_->expect_size(least, most);
    if (file_bytes < present_bytes) return file_.resize(file_bytes);
    return growth_->lengthen(present_bytes, file_bytes);
}

Result<void> Mirror::add_segments(Grown& grown) {
    Space space = *grown.space;
    const auto own = growth_->add_segments(space, grown.file_bytes);
    if (!own) return fail(own.error());
    space.mirror = own->space->base;
    grown.space = std::make_shared<const Space>(std::move(space));
    grown.mapped_bytes = std::min(grown.mapped_bytes, own->mapped_bytes);
    return {};
}

Error Mirror::lost(const std::string& predicate) const {
    return fail(Errc::mirror_lost, "the mirror " + quoted(file_.path()) + " " + predicate +
                                       "; the pool itself has all records: close it, and run "
                                       "cinnabar check --repair")
        .value();
}

Result<void> Mirror::check_content() const {
    if (has_failed_) return fail(lost("could not be written"));
    if (watch_ && !watch_->check_content())
        return fail(lost("was overwritten or resized while it was open"));
    return {};
}

Result<void> Mirror::check_path() const {
    if (!watch_ || watch_->check_path()) return {};
    return fail(lost("was removed or replaced while it was open"));
}

}  // namespace cinnabar::pool
