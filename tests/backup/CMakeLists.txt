# Continuous backup.
cinnabar_test(backup SOURCES folder_test.cpp manifest_test.cpp model_test.cpp node_test.cpp
                             overlay_test.cpp update_test.cpp
              LIBRARIES backup PkgConfig::CINNABAR_BACKUP UNOPTIMISED TIMEOUT 900)

cinnabar_test(backup_failing_disk SOURCES failing_disk_test.cpp LIBRARIES backup UNOPTIMISED)
target_link_options(test_backup_failing_disk PRIVATE LINKER:--wrap=fsync)
