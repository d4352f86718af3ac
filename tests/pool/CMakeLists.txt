cinnabar_test(pool
    SOURCES bus_error_test.cpp create_test.cpp damage_test.cpp lock_test.cpp medium_test.cpp
            open_test.cpp tables_test.cpp
    LIBRARIES cinnabar::pool PkgConfig::PMEMOBJ UNOPTIMISED)

# This program replaces flock and fstatfs, so it is separate.
cinnabar_test(pool_network_lock SOURCES network_lock_test.cpp LIBRARIES cinnabar::pool)
