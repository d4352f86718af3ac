# What becomes of an image of a crash that fails: made small, put into words, named, kept and shown.
cinnabar_room(explain
    SOURCES earlier.cpp explain.cpp finding.cpp image_file.cpp page.cpp reduce.cpp
            replay.cpp violation.cpp
    USES sim)
