// Makes each call of ObjectPool on a new pool. It is linked once with each implementation, and
// same_bytes compares their files. Usage: PROGRAM POOL
#include <array>
#include <cerrno>

#include "base/check.hpp"
#include "pool/pmemobj/blank_pool.hpp"
#include "pool/pmemobj/object_pool.hpp"

using cinnabar::pool::ObjectPool;

int main(int argc, char** argv) {
    CNB_CHECK(argc == 2);
    const std::array<uint64_t, 4> first = {1, 2, 3, 4}, second = {5, 6, 7, 8};
    const auto file = cinnabar::os::File::open(argv[1], O_RDWR | O_CREAT);
    CNB_CHECK(file && file->resize(8 << 20) && cinnabar::pool::write_blank_pool(*file));
    ObjectPool pool = ObjectPool::open(argv[1]);
    pool.memcpy_persist(&pool.root().extents[0], first.data(), sizeof first);
    pool.close();

    pool = ObjectPool::open(argv[1]);
    try {
        std::array<uint64_t, 4> outside = {};
        pool.copy_atomically(outside.data(), std::as_bytes(std::span(second)));
        return 1;
    } catch (const std::runtime_error&) {
        // The failed transaction has ended, so the next one works.
        pool.copy_atomically(&pool.root().extents[1], std::as_bytes(std::span(second)));
    }
    CNB_CHECK(pool.root().extents[0].off == 2 && pool.root().extents[1].off == 6);
    pool.close();

    try {
        ObjectPool::open(file->path().native() + ".missing");
    } catch (const cinnabar::pool::PoolRefused& refused) {
        return refused.number() == ENOENT ? 0 : 1;
    }
    return 1;
}
