# The RocksDB plugin: through its API, and with RocksDB's own programs, kills and power failures.
cinnabar_tests_start(cinnabar_program)

cinnabar_test(rocksdb SOURCES api_test.cpp LIBRARIES rocksdb log UNOPTIMISED)
cinnabar_test(rocksdb_files SOURCES plain_files_test.cpp LIBRARIES cinnabar_wal_pool UNOPTIMISED)
if(NOT TARGET cinnabar_program OR NOT TARGET cinnabar_crash_directory OR CINNABAR_SANITIZE)
    return()
endif()

add_executable(rocksdb_client client.cpp)
get_target_property(librocksdb cinnabar_rocksdb INTERFACE_LINK_LIBRARIES)
target_link_libraries(rocksdb_client PRIVATE ${librocksdb} cinnabar_flags)

add_library(rocksdb_mutant MODULE mutant.cpp $<TARGET_OBJECTS:cinnabar_rocksdb>)
target_link_libraries(rocksdb_mutant PRIVATE ${librocksdb} cinnabar_wal_pool cinnabar_flags)
target_link_options(rocksdb_mutant PRIVATE
                    LINKER:--wrap=_ZN8cinnabar6Stream5forceENS_3LsnE,--wrap=fsync,--wrap=rename)

add_library(rocksdb_other_version MODULE other_version.cpp)
target_link_libraries(rocksdb_other_version PRIVATE cinnabar_flags)

set(environment PYTHONPATH=${cinnabar_SOURCE_DIR}/tests/cli:${cinnabar_SOURCE_DIR}/tests
    CINNABAR_PROGRAM=$<TARGET_FILE:cinnabar_program> PLUGIN=$<TARGET_FILE:cinnabar_rocksdb>
    MUTANT_PLUGIN=$<TARGET_FILE:rocksdb_mutant> CLIENT=$<TARGET_FILE:rocksdb_client>
    OTHER_VERSION=$<TARGET_FILE:rocksdb_other_version>)
foreach(name Tools Advice Kills PowerFailures Mutants)
    add_test(NAME rocksdb.${name}
             COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/programs_test.py ${name})
    set_tests_properties(rocksdb.${name} PROPERTIES TIMEOUT 900 ENVIRONMENT "${environment}")
endforeach()
set_tests_properties(rocksdb.Mutants PROPERTIES LABELS full)
