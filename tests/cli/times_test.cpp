// Times and durations on the command line.
#include "times.hpp"

#include <gtest/gtest.h>

#include <cstdlib>

namespace cinnabar::tool {
namespace {

// The rule of central Europe, which needs no database of zones.
std::string read_in_berlin(const std::string& text) {
    ::setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3", 1);
    const auto time = parse_time(text);
    return time ? time_text(*time) : time.error().message;
}

TEST(Times, AreTakenAsDateAndOurListingsPrintThem) {
    for (const char* text :
         {"Sat Mar 14 14:26:53 CET 2026", "Sat Mar 14 02:26:53 PM CET 2026",
          "Sat 14 Mar 13:26:53 GMT 2026", "Sat 14 Mar 2026 01:26:53\u202FPM UTC",
          "Sat, 14 Mar 2026 08:26:53 -0500", "Sat Mar 14 19:11:53 +0545 2026",
          "Sat Mar 14 10:26:53 -03 2026", "2026-03-14T14:26:53+01:00", "2026-03-14 14:26:53+01:00",
          "2026-03-14T13:26:53Z", " 2026-03-14 14:26:53\n", "2026-03-14 13:26:53 utc",
          "20260314T132653.000000Z", "@1773494813"})
        EXPECT_EQ(read_in_berlin(text), "2026-03-14T13:26:53.000000Z") << text;
    EXPECT_EQ(read_in_berlin("2026-03-14T13:26:53,589793238+00:00"), "2026-03-14T13:26:53.589793Z");
    EXPECT_EQ(read_in_berlin("Wed Jul  1 12:05:00 AM CEST 2026"), "2026-06-30T22:05:00.000000Z");
    EXPECT_EQ(read_in_berlin("2026-07-01 9:30"), "2026-07-01T07:30:00.000000Z");
    EXPECT_EQ(read_in_berlin("Sun Oct 25 02:30:00 CEST 2026"), "2026-10-25T00:30:00.000000Z");
    EXPECT_EQ(read_in_berlin("Sun Oct 25 02:30:00 CET 2026"), "2026-10-25T01:30:00.000000Z");
}

TEST(Times, ThatMeanNoOrSeveralMomentsAreRefused) {
    for (const auto& [text, reason] : std::map<std::string, std::string>{
             {"2026-10-25 02:30:00", "shows it twice"},
             {"2026-03-29 02:30:00", "skips it"},
             {"Sat Mar 14 14:26:53 CST 2026", "CST is not the local zone"},
             {"2026-03-14", "no time of day"},
             {"2026-02-30 10:00", "calendar"},
             {"2026-03-14 24:00", "calendar"},
             {"Fri Mar 14 14:26:53 CET 2026", "day of the week"},
             {"2026-03-14 10:00 UTC+01", "not a time"},
             {"03/04/2026 10:00", "not a time"},
             {"2026-03-14 10:61", "not a time"},
             {"2026-03-14 13:00 PM", "not a time"},
             {"14:26", "not a time"},
             {"1773494813", "not a time"},
             {"@", "not a time"},
             {"yesterday", "not a time"},
             {"", "not a time"}})
        EXPECT_NE(read_in_berlin(text).find(reason), std::string::npos)
            << text << ": " << read_in_berlin(text);
}

TEST(Times, WithAZoneNameThatTzGivesToAnotherOffsetAreRefused) {
    for (const auto& [zone, text] : {std::pair("UTC-8", "Sat Mar 14 21:26:53 UTC 2026"),
                                     {"GMT+5", "Sat Mar 14 08:26:53 GMT 2026"},
                                     {"<+03>-5", "Sat Mar 14 18:26:53 +03 2026"}}) {
        ::setenv("TZ", zone, 1);
        EXPECT_FALSE(parse_time(text)) << zone;
        for (const char* exact : {"2026-03-14T21:26:53+08:00", "2026-03-14T13:26:53Z"})
            EXPECT_EQ(time_text(parse_time(exact).value()), "2026-03-14T13:26:53.000000Z") << zone;
    }
}

TEST(Durations, NeedAUnit) {
    for (const char* text : {"7d", "7D", " 7 days ", "1w", "168h", "10080 min", "604800s"})
        EXPECT_EQ(parse_duration(text).value(), std::chrono::days(7)) << text;
    EXPECT_EQ(parse_duration("500ms").value(), std::chrono::milliseconds(500));
    for (const char* text : {"7", "", "d", "-1d", "1.5d", "1M", "1 month", "7d12h", "99999999w"})
        EXPECT_FALSE(parse_duration(text)) << text;
}

}  // namespace
}  // namespace cinnabar::tool
