// The verbs that run or reach a node. verbs.hpp has the others.
#pragma once

#include "verbs.hpp"

namespace cinnabar::tool {

void add_serve(CLI::App& program, Chosen& chosen);
void add_txn(CLI::App& program, Chosen& chosen);
void add_kv(CLI::App& program, Chosen& chosen);
void add_bench_processes(CLI::App& program, Chosen& chosen);

}  // namespace cinnabar::tool
