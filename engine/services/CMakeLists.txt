# Ready-made participants. They use only the public headers.
cinnabar_room(services SOURCES locks.cpp logged_state.cpp state_format.cpp
    USES node LIBRARIES Threads::Threads)
