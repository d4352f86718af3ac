#include "base/new_handler_chain.hpp"

#include <link.h>

#include <atomic>
#include <cstdint>
#include <cstring>
#include <span>

// A plug-in usually hides our symbols. So the other copies find this word by an ELF note, whose
// content is the distance to it. Later releases must keep the meaning of both.
extern "C" {
[[gnu::used, gnu::visibility("hidden")]] constinit std::atomic<std::new_handler>
    cinnabar_next_new_handler = nullptr;
}
asm(R"(.pushsection .note.cinnabar, "a", %note
       .balign 4
       .long 9, 4, 1
       .asciz "cinnabar"
       .balign 4
       .long cinnabar_next_new_handler - .
       .popsection)");

namespace cinnabar {

namespace {

struct ChainNote {
    ElfW(Nhdr) header = {9, 4, 1};
    char name[12] = "cinnabar";  // NOLINT(*-avoid-c-arrays): it is padded with zeros.
};

// Replaces a handler in the word of each copy within one loaded object.
int unlink_in_object(dl_phdr_info* object, size_t, void* leaving) {
    constexpr ChainNote kWanted;
    for (const ElfW(Phdr) & segment : std::span(object->dlpi_phdr, object->dlpi_phnum)) {
        if (segment.p_type != PT_NOTE) continue;
        // NOLINTNEXTLINE(performance-no-int-to-ptr): the loader gives addresses as numbers.
        auto* const notes = reinterpret_cast<char*>(object->dlpi_addr + segment.p_vaddr);
        int32_t distance = 0;
        for (size_t at = 0; at + sizeof kWanted + sizeof distance <= segment.p_memsz; at += 4) {
            if (std::memcmp(notes + at, &kWanted, sizeof kWanted) != 0) continue;
            char* const content = notes + at + sizeof kWanted;
            std::memcpy(&distance, content, sizeof distance);
            auto expected = *static_cast<std::new_handler*>(leaving);
            reinterpret_cast<std::atomic<std::new_handler>*>(content + distance)
                ->compare_exchange_strong(expected, cinnabar_next_new_handler);
        }
    }
    return 0;
}

}  // namespace

ChainedNewHandler::ChainedNewHandler(std::new_handler own) : own_(own) {
    cinnabar_next_new_handler = std::set_new_handler(own);
}

ChainedNewHandler::~ChainedNewHandler() {
    if (std::new_handler leaving = own_; std::get_new_handler() == own_)
        std::set_new_handler(next());
    else
        ::dl_iterate_phdr(unlink_in_object, static_cast<void*>(&leaving));
}

std::new_handler ChainedNewHandler::next() {
    return cinnabar_next_new_handler;
}

}  // namespace cinnabar
