#include "bindings/postgres/fixture.hpp"

namespace cinnabar::postgres_test {

testing::AssertionResult contains(const std::string& text, const std::string& part) {
    if (text.find(part) != std::string::npos) return testing::AssertionSuccess();
    return testing::AssertionFailure() << "'" << part << "' is not in: " << text;
}

std::string breadcrumbs_of(Node& node) {
    std::string text;
    for (const TransactionStatus& transaction : node.transactions())
        for (const Breadcrumb& held : transaction.breadcrumbs) text += held.what + "\n";
    return text;
}

void die() {
    ::raise(SIGKILL);
}

pid_t start_doomed(const Settings& settings, const std::function<void(Program&)>& body) {
    const pid_t child = ::fork();
    if (child != 0) return child;
    try {
        Program program(settings);
        body(program);
    } catch (const std::exception& error) {
        std::fprintf(stderr, "%s\n", error.what());
    }
    ::_exit(1);
}

void run_until_killed(const Settings& settings, const std::function<void(Program&)>& body) {
    const int status = reap(start_doomed(settings, body));
    if (!WIFSIGNALED(status) || WTERMSIG(status) != SIGKILL)
        throw std::runtime_error("the program was not killed");
}

}  // namespace cinnabar::postgres_test
