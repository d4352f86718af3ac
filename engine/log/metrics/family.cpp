#include "log/metrics/family.hpp"

#include <charconv>

namespace cinnabar::log {

namespace {

// It does not depend on the program's locale.
std::string text_of_seconds(std::chrono::duration<double> time) {
    std::array<char, 32> digits = {};
    return {digits.data(),
            std::to_chars(digits.data(), digits.data() + digits.size(), time.count()).ptr};
}

std::string histogram_as_text(const std::string& name, const Durations& histogram) {
    const std::string count = std::to_string(histogram.count) + "\n";
    std::string text = "# TYPE " + name + " histogram\n";
    for (size_t i = 0; i < Durations::kBounds; ++i)
        text += name + "_bucket{le=\"" + text_of_seconds(Durations::bound(i)) + "\"} " +
                std::to_string(histogram.at_most[i]) + "\n";
    text += name + "_bucket{le=\"+Inf\"} " + count;
    text += name + "_sum " + text_of_seconds(histogram.sum) + "\n";
    return text + name + "_count " + count;
}

// The kind of a breadcrumb is the program's text.
std::string escaped_label(const std::string& label_value) {
    std::string text;
    for (const char one : label_value) {
        if (one == '\\' || one == '"' || one == '\n') text += '\\';
        text += one == '\n' ? 'n' : one;
    }
    return text;
}

}  // namespace

MetricFamily metric(const char* name, const char* help, const char* label,
                    const std::map<std::string, uint64_t>& counts) {
    return {std::string("cinnabar_") + name, help, label, counts};
}

MetricFamily metric(const char* name, const char* help, uint64_t count) {
    return metric(name, help, "", {{"", count}});
}

MetricFamily metric(const char* name, const char* help, const Durations& histogram) {
    MetricFamily family = metric(name, help, "", {});
    family.histogram = histogram;
    return family;
}

std::string as_text(const MetricFamilies& families) {
    std::string text;
    for (const MetricFamily& family : families) {
        text += "# HELP " + family.name + " " + family.help + "\n";
        if (family.histogram) {
            text += histogram_as_text(family.name, *family.histogram);
            continue;
        }
        text += "# TYPE " + family.name + (family.is_counter() ? " counter\n" : " gauge\n");
        for (const auto& [value, count] : family.counts) {
            text += family.name;
            if (!family.label.empty())
                text += "{" + family.label + "=\"" + escaped_label(value) + "\"}";
            text += " " + std::to_string(count) + "\n";
        }
    }
    return text;
}

}  // namespace cinnabar::log
