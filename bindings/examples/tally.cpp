// The service of start/TUTORIAL.md: it counts words, and keeps the counts through any crash.
//
//   tally POOL count    counts the words on standard input, and acknowledges each
//   tally POOL show     prints the counts
//   tally POOL buggy    counts with a deliberate bug, which the tutorial's crash test finds
#include <cinnabar/log.hpp>
#include <iostream>
#include <map>
#include <sstream>
#include <string>

using namespace cinnabar;  // NOLINT(google-build-using-namespace)

Log open_log(const std::string& path) {
    const auto created = Log::create(path, {.pool_bytes = 8 << 20, .segment_bytes = 64 << 10});
    if (!created && created.error().code != Errc::already_exists) exit_with(created.error());
    return value_or_exit(Log::open(path));
}

Stream open_stream(Log& log) {
    if (auto stream = log.stream("words")) return *stream;
    return value_or_exit(log.add_stream("words", Writers::one));
}

ServiceId open_service(Log& log) {
    for (const ServiceInfo& known : log.services())
        if (known.name == "tally") return known.service;
    return value_or_exit(log.add_service("words", "tally"));
}

constexpr uint16_t kWord = 1;        // The record is one word.
constexpr uint16_t kCheckpoint = 2;  // The record has all counts.
constexpr int kWordsPerCheckpoint = 4;

class Tally {
  public:
    explicit Tally(const std::string& path)
        : log_(open_log(path)), stream_(open_stream(log_)), service_(open_service(log_)) {
        replay();
    }

    void count(const std::string& word) {
        append(kWord, word);  // First make the change durable,
        apply(kWord, word);   // and then make it in memory.
    }

    bool is_checkpoint_due() const { return words_since_checkpoint_ >= kWordsPerCheckpoint; }

    void checkpoint() {
        const Lsn lsn = append(kCheckpoint, counts_as_text());
        value_or_exit(log_.release(service_, lsn));
        words_since_checkpoint_ = 0;
    }

    void buggy_checkpoint() {
        value_or_exit(log_.release(service_, stream_.durable()));  // Make room first.
        append(kCheckpoint, counts_as_text());
        words_since_checkpoint_ = 0;
    }

    std::string counts_as_text() const {
        std::string text;
        for (const auto& [word, count] : counts_) text += word + " " + std::to_string(count) + "\n";
        return text;
    }

  private:
    Lsn append(uint16_t kind, const std::string& text) {
        const Bytes bytes = std::as_bytes(std::span(text));
        return value_or_exit(stream_.append(bytes, {.service = service_, .kind = kind}));
    }

    void replay() {
        Reader reader = value_or_exit(stream_.read());
        while (const auto record = value_or_exit(reader.next())) {
            const auto* letters = reinterpret_cast<const char*>(record->payload.data());
            apply(record->kind, std::string(letters, record->payload.size()));
        }
    }

    void apply(uint16_t kind, const std::string& text) {
        if (kind == kWord) {
            ++counts_[text];
            ++words_since_checkpoint_;
            return;
        }
        counts_.clear();  // A checkpoint replaces all that came before it.
        words_since_checkpoint_ = 0;
        std::istringstream lines(text);
        for (std::string word; lines >> word;) lines >> counts_[word];
    }

    Log log_;
    Stream stream_;
    ServiceId service_;
    std::map<std::string, long> counts_;
    int words_since_checkpoint_ = 0;
};

int main(int argc, char** argv) {  // NOLINT(bugprone-exception-escape)
    const std::string command = argc == 3 ? argv[2] : "";
    if (command != "count" && command != "show" && command != "buggy") {
        std::cerr << "usage: tally POOL count|show|buggy\n";
        return 1;
    }
    Tally tally(argv[1]);
    if (command == "show") {
        std::cout << tally.counts_as_text();
        return 0;
    }
    for (std::string word; std::cin >> word;) {
        tally.count(word);
        std::cout << "counted " << word << std::endl;  // This is the acknowledgement.
        if (!tally.is_checkpoint_due()) continue;
        command == "buggy" ? tally.buggy_checkpoint() : tally.checkpoint();
    }
}
