cinnabar_room(node
    SOURCES breadcrumbs.cpp clients.cpp manager.cpp node.cpp notes.cpp opening.cpp operators.cpp
            peers.cpp records.cpp recovery.cpp services.cpp space.cpp status.cpp threads.cpp
            time.cpp trail.cpp
    USES commit log
    LIBRARIES Threads::Threads)
