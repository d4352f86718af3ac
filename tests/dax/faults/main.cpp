// Runs workloads in the guest, on a disk that fails.
//
//   faults rounds FILE_SYSTEM CONTROL SEED ROUNDS WORKLOAD...
//       Runs the rounds of rounds.hpp, and prints a line of JSON for each workload. CONTROL is
//       none, no_syncs or no_flushes.
//   faults write WORKLOAD STEPS
//       Opens the workload's files in the current directory and prints "holds N". It then does so
//       many more steps, and prints "forced N" for each one that is acknowledged.
//   faults create WORKLOAD
//       Creates those files.
//   faults append RECORDS
//       Forces so many records to the pool of a log workload, and prints a line for each. Like most
//       programs, it does not read the log first. With 0 it prints "holds N" instead.
//   faults rules FILE_SYSTEM
//       Prints the observations of rules.hpp.
#include <sched.h>

#include <chrono>
#include <iostream>
#include <map>
#include <string>
#include <vector>

#include "rounds.hpp"
#include "rules.hpp"

namespace cinnabar::faults {
namespace {

void rounds_command(const std::vector<std::string>& words) {
    const std::map<std::string, Control> controls = {{"none", Control::none},
                                                     {"no_syncs", Control::no_syncs},
                                                     {"no_flushes", Control::no_flushes}};
    // A fault must be able to interrupt a writer at any moment.
    const sched_param priority = {.sched_priority = 1};
    checked(::sched_setscheduler(0, SCHED_FIFO | SCHED_RESET_ON_FORK, &priority), "SCHED_FIFO");
    Disk disk(words.at(1));
    for (size_t i = 5; i < words.size(); ++i) {
        const auto began = std::chrono::steady_clock::now();
        const Tally tally = run_rounds(disk, words[i], std::stoull(words[4]),
                                       std::stoull(words[3]) + i, controls.at(words[2]));
        std::cout << R"({"workload": ")" << words[i] << R"(", "rounds": )" << tally.rounds
                  << R"(, "steps": )" << tally.steps << R"(, "errors": )" << tally.errors
                  << R"(, "reopened": )" << tally.reopened << R"(, "refused": )" << tally.refused
                  << R"(, "losses": )" << tally.losses << R"(, "signals": )" << tally.signals
                  << R"(, "seconds": )"
                  << (std::chrono::steady_clock::now() - began) / std::chrono::seconds(1) << "}"
                  << std::endl;
    }
}

void rules_command(const std::string& file_system) {
    Disk disk(file_system);
    observe_rules(disk);
}

void create_command(const std::string& name) {
    Progress progress;
    make_workload(name, progress)->create();
}

void append_command(uint64_t records) {
    Log log = must(Log::open(kPool));
    Stream stream = must(log.stream("records"));
    for (uint64_t number = 0; number < records; ++number) {
        must(stream.append(bytes_of(std::string(kValueBytesMax, 'r'))));
        std::cout << "appended" << std::endl;
    }
    if (records > 0) return;
    for (Reader reader = must(stream.read()); must(reader.next());) ++records;
    std::cout << "holds " << records << std::endl;
}

void write_command(const std::string& name, uint64_t steps) {
    Progress progress;
    const auto workload = make_workload(name, progress);
    const uint64_t held = workload->open();
    std::cout << "holds " << held << std::endl;
    for (uint64_t number = held; number < held + steps; ++number) {
        workload->step(number);
        if (progress.acknowledged > number) std::cout << "forced " << number << std::endl;
    }
    workload->close();
}

}  // namespace
}  // namespace cinnabar::faults

int main(int argc, char** argv) try {
    const std::vector<std::string> words(argv + 1, argv + argc);
    if (words.size() > 5 && words[0] == "rounds")
        cinnabar::faults::rounds_command(words);
    else if (words.size() == 3 && words[0] == "write")
        cinnabar::faults::write_command(words[1], std::stoull(words[2]));
    else if (words.size() == 2 && words[0] == "create")
        cinnabar::faults::create_command(words[1]);
    else if (words.size() == 2 && words[0] == "rules")
        cinnabar::faults::rules_command(words[1]);
    else if (words.size() == 2 && words[0] == "append")
        cinnabar::faults::append_command(std::stoull(words[1]));
    else
        throw std::invalid_argument("the arguments are not those at the top of main.cpp");
    return 0;
} catch (const std::exception& error) {
    std::cout << "wrong: " << error.what() << std::endl;
    return 1;
}
