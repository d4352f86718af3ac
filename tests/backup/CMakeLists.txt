# Continuous backup.
cinnabar_test(backup SOURCES folder_test.cpp manifest_test.cpp model_test.cpp node_test.cpp
                             update_test.cpp
              LIBRARIES backup PkgConfig::CINNABAR_BACKUP UNOPTIMISED TIMEOUT 900)
