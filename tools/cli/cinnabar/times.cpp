#include "times.hpp"

#include <algorithm>
#include <array>
#include <cctype>
#include <charconv>
#include <ctime>
#include <set>

#include "output.hpp"
#include "user_text.hpp"

namespace cinnabar::tool {

namespace {

using std::chrono::microseconds;
using std::chrono::milliseconds;
using std::chrono::seconds;

// Reads a time from left to right.
class TimeReader {
  public:
    explicit TimeReader(std::string text) : text_(std::move(text)) {}

    Result<PointTime> read() {
        if (accept('@')) return read_seconds();
        while (skip_separators(), at_ < text_.size())
            if (!(is_digit() ? read_numbers() : is_sign() ? read_offset() : read_word()))
                return refuse(kNoTime);
        if (!year_ || !month_ || !day_) return refuse(kNoTime);
        if (!clock_) return refuse("has no time of day; add one, such as 00:00 or 23:59:59");
        if (is_afternoon_) {
            if (hour_ < 1 || hour_ > 12) return refuse(kNoTime);
            hour_ = hour_ % 12 + (*is_afternoon_ ? 12 : 0);
        }
        const std::chrono::year_month_day date = std::chrono::year(*year_) / *month_ / *day_;
        if (*month_ > 12 || *day_ > 31 || !date.ok() || hour_ > 23)
            return refuse("does not exist in the calendar");
        if (weekday_ && std::chrono::weekday(date).c_encoding() != static_cast<unsigned>(*weekday_))
            return refuse("names another day of the week than its date has");
        return in_zone(std::chrono::sys_days(date) + std::chrono::hours(hour_) + *clock_);
    }

  private:
    static constexpr const char* kNoTime =
        "is not a time; write it as date -Is does, for example 2026-03-14T09:26:53+01:00, or as "
        "@SECONDS";

    tl::unexpected<Error> refuse(const std::string& why) const {
        return fail(Errc::invalid_argument, "'" + text_ + "' " + why);
    }

    // A string has a zero after its end.
    bool is_digit() const { return text_[at_] >= '0' && text_[at_] <= '9'; }
    bool is_sign() const { return text_[at_] == '+' || text_[at_] == '-'; }
    bool accept(char letter) { return text_[at_] == letter && ++at_ != 0; }
    void skip_separators() {
        // Some locales put a narrow space, U+202F, before AM and PM.
        while (accept(' ') || accept('\t') || accept(',') ||
               (accept('\xE2') && accept('\x80') && accept('\xAF')))
            continue;
    }
    // Returns -1 unless there are exactly so many digits next.
    int digits(size_t count) {
        int value = 0;
        for (; count != 0 && is_digit(); --count) value = 10 * value + (text_[at_++] - '0');
        return count == 0 ? value : -1;
    }
    size_t digits_ahead() const {
        return std::min(text_.find_first_not_of("0123456789", at_), text_.size()) - at_;
    }
    microseconds read_fraction() {
        microseconds fraction{0};
        if ((text_[at_] != '.' && text_[at_] != ',') || std::isdigit(text_[at_ + 1] & 0xFF) == 0)
            return fraction;
        ++at_;
        for (int unit = 100'000; is_digit(); unit /= 10) fraction += microseconds(digits(1) * unit);
        return fraction;
    }

    Result<PointTime> read_seconds() {
        constexpr size_t kDigitsMax = 11;
        const size_t count = digits_ahead();
        if (count == 0 || count > kDigitsMax) return refuse(kNoTime);
        const seconds whole(std::stoll(text_.substr(std::exchange(at_, at_ + count), count)));
        const PointTime time(whole + read_fraction());
        return at_ == text_.size() ? Result<PointTime>(time) : refuse(kNoTime);
    }

    // A date, a time of day, a year or a day of the month. A file's name has "20260314T092653".
    bool read_numbers() {
        const size_t count = digits_ahead();
        const char after = text_[at_ + count];
        if ((count == 4 && after == '-') || (count == 8 && after == 'T')) {
            if (year_ || month_ || day_) return false;
            year_ = digits(4);
            accept('-');
            month_ = digits(2);
            accept('-');
            day_ = digits(2);
            return *month_ > 0 && *day_ > 0 && (accept('T') ? read_clock(2) : !is_digit());
        }
        if (count <= 2 && after == ':') return read_clock(count);
        std::optional<int>& field = count == 4 ? year_ : day_;
        if (field || count == 3 || count > 4) return false;
        field = digits(count);
        return true;
    }

    bool read_clock(size_t hour_digits) {
        if (clock_) return false;
        hour_ = digits(hour_digits);
        accept(':');
        const int minute = digits(2);
        const bool has_seconds = accept(':') || is_digit();
        const int second = has_seconds ? digits(2) : 0;
        clock_ = seconds(60 * minute + second) + (has_seconds ? read_fraction() : microseconds());
        return hour_ >= 0 && minute >= 0 && minute < 60 && second >= 0 && second < 60 &&
               !is_digit();
    }

    // "+01:00", "+0100" or "+01". After UTC its sign has two meanings.
    bool read_offset() {
        if (offset_ || !zone_.empty() || !clock_) return false;
        const size_t begin = at_;
        const int sign = text_[at_++] == '-' ? -1 : 1;
        const int hours = digits(2);
        const int minutes = accept(':') || is_digit() ? digits(2) : 0;
        offset_ = seconds(sign * 60 * (60 * hours + minutes));
        zone_ = text_.substr(begin, at_ - begin);
        return hours >= 0 && hours < 24 && minutes >= 0 && minutes < 60 && !is_digit();
    }

    bool read_word() {
        static constexpr std::array<std::string_view, 12> kMonths = {
            "JANUARY", "FEBRUARY", "MARCH",     "APRIL",   "MAY",      "JUNE",
            "JULY",    "AUGUST",   "SEPTEMBER", "OCTOBER", "NOVEMBER", "DECEMBER"};
        static constexpr std::array<std::string_view, 7> kDays = {
            "SUNDAY", "MONDAY", "TUESDAY", "WEDNESDAY", "THURSDAY", "FRIDAY", "SATURDAY"};
        std::string word;
        while (std::isalpha(text_[at_] & 0xFF) != 0)
            word += static_cast<char>(std::toupper(text_[at_++] & 0xFF));
        const auto is_named = [&](std::string_view name) {
            return word.size() >= 3 && name.starts_with(word);
        };
        if (const auto* month = std::ranges::find_if(kMonths, is_named); month != kMonths.end())
            return !std::exchange(month_, static_cast<int>(month - kMonths.begin()) + 1);
        if (const auto* day = std::ranges::find_if(kDays, is_named); day != kDays.end())
            return !std::exchange(weekday_, static_cast<int>(day - kDays.begin()));
        if (word == "AM" || word == "PM")
            return !std::exchange(is_afternoon_, word == "PM").has_value();
        if (word.empty() || offset_ || !zone_.empty()) return false;
        zone_ = word;
        if (word == "Z" || word == "UTC" || word == "GMT") offset_ = seconds(0);
        return true;
    }

    static std::tm local_at(PointTime time) {
        const std::time_t whole = std::chrono::floor<seconds>(time).time_since_epoch().count();
        std::tm parts = {};
        ::localtime_r(&whole, &parts);
        return parts;
    }

    // `shown` is what the clock shows, counted as if that were UTC.
    Result<PointTime> in_zone(PointTime shown) const {
        if (zone_ == "Z") return shown;
        ::tzset();
        const std::string by_seconds = "; write it as @SECONDS, which date +@%s prints";
        // With a zone of the directory "right", date prints other seconds than with date -u.
        const PointTime minute = std::chrono::floor<std::chrono::minutes>(shown);
        if (const std::tm local = local_at(minute); (local.tm_sec - local.tm_gmtoff) % 60 != 0)
            return refuse("is ambiguous, because the local zone counts leap seconds" + by_seconds);
        if (offset_) {
            // TZ=UTC-8 names a zone "UTC" that is eight hours ahead.
            const std::tm local = local_at(shown - *offset_);
            if (::strcasecmp(zone_.c_str(), local.tm_zone) == 0 &&
                local.tm_gmtoff != offset_->count())
                return refuse("is ambiguous, because TZ gives the name " + zone_ +
                              " to a zone with another offset" + by_seconds);
            return shown - *offset_;
        }
        std::set<PointTime> meanings;
        for (const int days : {-1, 0, 1}) {
            const long offset = local_at(shown + std::chrono::days(days)).tm_gmtoff;
            const PointTime time = shown - seconds(offset);
            const std::tm then = local_at(time);
            if (then.tm_gmtoff == offset &&
                (zone_.empty() || ::strcasecmp(zone_.c_str(), then.tm_zone) == 0))
                meanings.insert(time);
        }
        if (meanings.size() == 1) return *meanings.begin();
        const std::string remedy = "; give its offset from UTC, as in +01:00";
        if (!meanings.empty())
            return refuse("is ambiguous, because the clock shows it twice" + remedy);
        if (zone_.empty()) return refuse("does not exist, because the clock skips it" + remedy);
        return refuse("is ambiguous, because " + zone_ + " is not the local zone then" + remedy);
    }

    const std::string text_;
    size_t at_ = 0;
    std::optional<int> year_, month_, day_, weekday_;
    int hour_ = 0;
    std::optional<microseconds> clock_;  // Within the hour.
    std::optional<bool> is_afternoon_;
    std::optional<seconds> offset_;
    std::string zone_;
};

struct TimeUnit {
    std::string_view name, symbol, abbreviation;
    milliseconds length;
};
constexpr std::array kTimeUnits = {TimeUnit{"week", "w", "wk", std::chrono::weeks(1)},
                                   TimeUnit{"day", "d", "d", std::chrono::days(1)},
                                   TimeUnit{"hour", "h", "hr", std::chrono::hours(1)},
                                   TimeUnit{"minute", "m", "min", std::chrono::minutes(1)},
                                   TimeUnit{"second", "s", "sec", seconds(1)},
                                   TimeUnit{"millisecond", "ms", "msec", milliseconds(1)}};

}  // namespace

Result<PointTime> parse_time(const std::string& text) {
    return TimeReader(trimmed(text)).read();
}

// A capital M may mean months.
Result<milliseconds> parse_duration(const std::string& text) {
    constexpr milliseconds kLongest = std::chrono::years(200);
    const std::string whole = trimmed(text);
    uint32_t count = 0;
    const char* const end = whole.data() + whole.size();
    const auto [rest, problem] = std::from_chars(whole.data(), end, count);
    std::string word = trimmed({rest, end});
    if (word != "M")
        for (char& letter : word) letter = static_cast<char>(std::tolower(letter & 0xFF));
    if (word.size() > 2 && word.ends_with('s')) word.pop_back();
    for (const TimeUnit& unit : kTimeUnits)
        if (problem == std::errc() && count * unit.length <= kLongest &&
            (word == unit.name || word == unit.symbol || word == unit.abbreviation))
            return count * unit.length;
    return fail(Errc::invalid_argument,
                "'" + text +
                    "' is not a duration of up to 200 years; write a whole number and w, d, h, m "
                    "(minutes), s or ms, for example 7d");
}

std::string duration_text(milliseconds length) {
    for (const TimeUnit& unit : kTimeUnits)
        if (length % unit.length == milliseconds(0) && unit.name != "week" &&
            (length.count() != 0 || unit.length == seconds(1)))
            return count_text(static_cast<uint64_t>(length / unit.length), std::string(unit.name));
    return {};
}

std::string age_text(PointTime time) {
    const auto age = std::chrono::floor<microseconds>(std::chrono::system_clock::now()) - time;
    if (age.count() < 0) return "which is in the future";
    for (const TimeUnit& unit : kTimeUnits)
        if (age >= 2 * unit.length || unit.length == seconds(1))
            return count_text(static_cast<uint64_t>(age / unit.length), std::string(unit.name)) +
                   " ago";
    return {};
}

}  // namespace cinnabar::tool
