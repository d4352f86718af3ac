// The verbs. Each declares its words and options on the command line, and leaves its work in
// `chosen` when it is the one that was asked for.
#pragma once

#include <CLI/CLI.hpp>
#include <functional>
#include <string_view>

#include "exit_code.hpp"

namespace cinnabar::tool {

using Chosen = std::function<ExitCode()>;

void add_create(CLI::App& program, Chosen& chosen);
void add_info(CLI::App& program, Chosen& chosen);
void add_stream(CLI::App& program, Chosen& chosen);
void add_service(CLI::App& program, Chosen& chosen);
void add_append(CLI::App& program, Chosen& chosen);
void add_dump(CLI::App& program, Chosen& chosen);
void add_check(CLI::App& program, Chosen& chosen);
void add_release(CLI::App& program, Chosen& chosen);
void add_truncate(CLI::App& program, Chosen& chosen);
void add_grow(CLI::App& program, Chosen& chosen);
void add_archive(CLI::App& program, Chosen& chosen);
void add_mirror(CLI::App& program, Chosen& chosen);
void add_copy(CLI::App& program, Chosen& chosen);
void add_backup(CLI::App& program, Chosen& chosen);
void add_restore(CLI::App& program, Chosen& chosen);
void add_salvage(CLI::App& program, Chosen& chosen);
void add_accept_shutdown(CLI::App& program, Chosen& chosen);
void add_import(CLI::App& program, Chosen& chosen);
void add_export(CLI::App& program, Chosen& chosen);
void add_bench(CLI::App& program, Chosen& chosen);
// If this verb is chosen, it takes "--" and its command off the end of the arguments.
void add_atomic(CLI::App& program, Chosen& chosen, int& argc, char** argv);

// Some verbs are programs of their own (tools/cli/crash, tools/cli/simulate, tools/cli/node), which
// stand beside this one: so this one holds nothing of the simulator, nor of gRPC.
void add_programs(CLI::App& program);
bool is_program(int argc, char** argv);
// Becomes the program that the first word names; what is returned is why that failed.
ExitCode become_program(int argc, char** argv);

}  // namespace cinnabar::tool
