# The search and the report of every crash test.
cinnabar_room(crash_search
    SOURCES findings.cpp history.cpp junit.cpp report.cpp search.cpp source_line.cpp
    USES explain)
