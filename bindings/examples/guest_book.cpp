// A linked list in recoverable memory. Each run adds a name, and prints all of them.
//
//   guest_book NAME      Its files are guests.pool and guests.heap.
#include <cinnabar/memory.hpp>
#include <cinnabar/retry.hpp>
#include <cstdio>

using namespace cinnabar;  // NOLINT(google-build-using-namespace)

struct Guest {
    OffsetPointer<Guest> previous;
    char name[56];
};
using Book = OffsetPointer<Guest>;

Result<void> sign(const char* name) {
    auto created = Log::create("guests.pool");
    if (!created && created.error().code != Errc::already_exists) return created;

    RecoverableMemory memory("memory", {.regions = {{"guests.heap", 1 << 20}}});
    const auto node = Node::open("guests.pool", {.services = {&memory}});  // maps and recovers
    if (!node) return fail(node.error());
    const RecoverableHeap heap(memory.region());
    return run_transaction(**node, [&](const Tid& tid) -> Result<void> {
        auto edit = memory.edit(tid);
        if (!edit) return fail(edit.error());
        const auto root = heap.root(*edit, sizeof(Book));
        const auto block =
            root.and_then([&](void*) { return heap.allocate(*edit, sizeof(Guest)); });
        if (!block) return fail(block.error());
        Book& book = *static_cast<Book*>(*root);
        if (auto declared = edit->declare(book); !declared) return declared;  // before the store

        auto* const guest = static_cast<Guest*>(*block);  // A new block is declared already.
        std::snprintf(guest->name, sizeof guest->name, "%s", name);
        guest->previous = book;
        book = guest;
        for (const Guest* one = guest; one != nullptr; one = one->previous.get())
            std::puts(one->name);
        return edit->finish();
    });
}

int main(int argc, char** argv) {  // NOLINT(bugprone-exception-escape)
    if (argc != 2) return std::fputs("usage: guest_book NAME\n", stderr), 1;
    const Result<void> done = sign(argv[1]);
    if (!done) return std::fprintf(stderr, "%s\n", done.error().message.c_str()), 1;
}
