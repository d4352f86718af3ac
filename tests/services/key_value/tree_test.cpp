// SnapshotTree against std::map.
#include <list>
#include <thread>

#include "services/key_value/snapshot_tree.hpp"
#include "store_fixture.hpp"

namespace cinnabar::services_test {
namespace {

using services::SnapshotTree;

void expect_same(const services::TreeNode* root, const Data& model, Random& random,
                 uint64_t spread) {
    for (const bool reverse : {false, true}) {
        const KeyRange keys = random_range(random, spread);
        ASSERT_EQ(rows_of(root, keys, reverse), rows_of(model, keys, {.reverse = reverse}));
    }
    for (int i = 0; i < 20; ++i) {
        const std::string key = random_key(random, spread);
        const services::Row* const row = services::find_row(root, key);
        ASSERT_EQ(row != nullptr, model.contains(key));
        ASSERT_TRUE(row == nullptr || row->value() == model.at(key));
    }
}

// The tree grows and shrinks in turn, so that nodes are split, merged and removed at all levels.
TEST(Tree, AgreesWithAMapInEveryVersion) {
    Random random(printed_seed());
    for (const uint64_t spread : {40, 5000}) {
        SnapshotTree tree;
        Data model;
        struct Kept {
            Kept(SnapshotTree& of, Data then) : version(of), model(std::move(then)) {}
            SnapshotTree::Version version;
            Data model;
        };
        std::list<Kept> kept;
        for (uint64_t step = 0; step < 60'000; ++step) {
            const bool grows = step / 10'000 % 2 == 0;
            std::string key = random_key(random, spread);
            if (random() % 10 < (grows ? 9U : 1U)) {
                tree.put(key, model[key] = std::string(random() % 3, char('a' + step % 26)));
            } else {
                if (const auto next = model.lower_bound(key); !grows && next != model.end())
                    key = next->first;
                tree.erase(key);
                model.erase(key);
            }
            if (step % 400 != 0) continue;
            tree.check();
            ASSERT_EQ(tree.rows(), model.size());
            expect_same(tree.root(), model, random, spread);
            kept.emplace_back(tree, model);
            while (!kept.empty() && random() % 2 == 0) {
                const auto ending =
                    std::next(kept.begin(), static_cast<long>(random() % kept.size()));
                ASSERT_EQ(rows_of(ending->version.root), rows_of(ending->model));
                expect_same(ending->version.root, ending->model, random, spread);
                kept.erase(ending);
            }
        }
    }
}

TEST(Tree, TakesKeysInAscendingAndDescendingOrder) {
    for (const bool descends : {false, true}) {
        SnapshotTree tree;
        const auto key = [&](int i) {
            return std::to_string(descends ? 999'999 - i : 100'000 + i);
        };
        for (int i = 0; i < 50'000; ++i) tree.put(key(i), "v");
        tree.check();
        EXPECT_EQ(tree.bytes(), 50'000U * 7);
        for (int i = 0; i < 50'000; ++i) {
            tree.erase(key(i));
            if (i % 5000 == 0) tree.check();
        }
        EXPECT_EQ(tree.root(), nullptr);
    }
}

// Each commit gives all keys the same value. The readers end their versions beside the writer.
TEST(Tree, OtherThreadsReadAndEndVersions) {
    SnapshotTree tree;
    std::mutex writing;
    std::atomic<bool> is_done = false;
    const auto write = [&](int round) {
        const std::lock_guard lock(writing);
        for (int i = 0; i < 100; ++i) tree.put(std::to_string(i), std::to_string(round));
    };
    const auto read = [&] {
        while (!is_done) {
            std::unique_lock lock(writing);
            const SnapshotTree::Version version(tree);
            lock.unlock();
            std::this_thread::yield();
            const Rows rows = rows_of(version.root);
            ASSERT_EQ(std::ranges::count(rows, rows.front().second, &Rows::value_type::second),
                      100);
        }
    };
    write(0);
    {
        const std::jthread first(read), second(read), third(read);
        for (int round = 1; round < 3000; ++round) write(round);
        is_done = true;
    }
    tree.check();
    EXPECT_EQ(tree.versions().pins, 0U);
}

}  // namespace
}  // namespace cinnabar::services_test
