#include "harness/layout.hpp"

#include <sys/ioctl.h>

#include <algorithm>
#include <cctype>
#include <set>
#include <sstream>

namespace cinnabar::bench {

namespace {

constexpr size_t kGap = 2;

// A column has two lines of heading, and then its values.
using Strip = std::vector<std::string>;
using Strips = std::vector<const Strip*>;
constexpr size_t kFirstValue = 2;

size_t width_of(const Strip& strip) {
    size_t width = 0;
    for (const std::string& cell : strip) width = std::max(width, cell.size());
    return width;
}

size_t width_of(const Strips& strips) {
    size_t width = 0;
    for (const Strip* strip : strips) width += (width == 0 ? 0 : kGap) + width_of(*strip);
    return width;
}

// Breaks the heading at the space that narrows the column most, if any does.
void fold_heading(Strip& strip) {
    const std::string heading = strip[1];
    Strip trial = strip;
    for (size_t at = heading.find(' '); at != heading.npos; at = heading.find(' ', at + 1)) {
        trial[0] = heading.substr(0, at);
        trial[1] = heading.substr(at + 1);
        if (width_of(trial) < width_of(strip)) strip = trial;
    }
}

// Returns those of the first columns that tell the rows apart, or else the very first.
Strips labels_among(const Strips& strips, size_t width_max) {
    Strips labels;
    std::vector<std::string> names(strips[0]->size() - kFirstValue);
    size_t distinct = 1;
    for (const Strip* strip : strips) {
        for (size_t row = 0; row < names.size(); ++row)
            names[row] += (*strip)[kFirstValue + row] + "\n";
        const size_t before = distinct;
        distinct = std::set(names.begin(), names.end()).size();
        if (distinct == before) continue;
        if (width_of(labels) + width_of(*strip) > width_max) break;
        labels.push_back(strip);
    }
    return labels.empty() ? Strips{strips[0]} : labels;
}

std::string side_by_side(const Strips& strips) {
    std::vector<std::string> lines(strips[0]->size());
    for (const Strip* strip : strips) {
        const size_t width = width_of(*strip);
        const bool is_word =
            std::isalpha(static_cast<unsigned char>((*strip)[kFirstValue][0])) != 0;
        for (size_t i = 0; i < lines.size(); ++i) {
            const std::string &cell = (*strip)[i], padding(width - cell.size(), ' ');
            lines[i].append(is_word ? cell + padding : padding + cell).append(kGap, ' ');
        }
    }
    std::string text;
    for (std::string& line : lines)
        if (!line.erase(line.find_last_not_of(' ') + 1).empty()) text += line + "\n";
    return text;
}

}  // namespace

size_t columns_of(int descriptor) {
    winsize size = {};
    if (::ioctl(descriptor, TIOCGWINSZ, &size) != 0) return SIZE_MAX;
    return size.ws_col == 0 ? kScreenColumns : size.ws_col;
}

std::string wrapped(const std::string& text, size_t columns, std::optional<size_t> indent) {
    std::istringstream lines(text);
    std::string all;
    for (std::string line; std::getline(lines, line); all += line + "\n") {
        const size_t hang = indent.value_or(line.find_first_not_of(' ') + 2);
        while (line.size() > columns) {
            size_t space = line.rfind(' ', columns);
            if (space == line.npos || space <= hang)
                space = line.find(' ', std::max(columns, hang + 1));
            if (space == line.npos) break;
            all += line.substr(0, line.find_last_not_of(' ', space) + 1) + "\n";
            line.replace(0, line.find_first_not_of(' ', space), hang, ' ');
        }
    }
    return all;
}

std::string aligned(const std::vector<std::vector<std::string>>& lines, size_t columns) {
    if (lines.size() < 2) return "";
    std::vector<Strip> strips(lines[0].size(), Strip(1));
    Strips all;
    for (size_t i = 0; i < strips.size(); ++i) {
        for (const auto& cells : lines) strips[i].push_back(cells[i]);
        all.push_back(&strips[i]);
    }
    if (width_of(all) > columns) std::ranges::for_each(strips, fold_heading);
    const Strips labels = labels_among(all, columns * 2 / 3);
    std::string text;
    Strips part;
    for (const Strip* strip : all) {
        if (!part.empty() && width_of(part) + kGap + width_of(*strip) > columns) {
            text += side_by_side(part) + "\n";
            part = labels;
            std::erase_if(part, [&](const Strip* label) { return label >= strip; });
        }
        part.push_back(strip);
    }
    return text + side_by_side(part);
}

}  // namespace cinnabar::bench
