// A durable record, in C++; ten_lines.c and ten_lines.py do the same.
#include <cinnabar/log.hpp>
#include <cstdio>
int main() {
    (void)cinnabar::Log::create("ore.pool");  // unless it is there
    auto log = cinnabar::Log::open("ore.pool").value();
    (void)log.add_stream("orders", cinnabar::Writers::one);
    auto lsn = log.stream("orders").value().append(std::as_bytes(std::span("ten tons", 8)));
    if (!lsn) return std::puts(lsn.error().message.c_str()), 1;
    std::printf("durable at LSN %lu\n", lsn->value);
}
