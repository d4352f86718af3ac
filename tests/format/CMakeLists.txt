# The tests of engine/format.
cinnabar_test(format SOURCES codec_test.cpp verdict_test.cpp LIBRARIES format UNOPTIMISED)

# The format, read twice: by the engine, and by a reader written from engine/doc/internals/FORMAT.md
# alone.
if(NOT TARGET cinnabar_program OR CINNABAR_SANITIZE OR CMAKE_CROSSCOMPILING)
    return()
endif()

cinnabar_tests_start(cinnabar_program)
add_executable(pool_maker pool_maker.cpp)
target_link_libraries(pool_maker PRIVATE cinnabar::cinnabar cinnabar_flags)
add_executable(pool_teller pool_teller.cpp)
target_link_libraries(pool_teller PRIVATE cinnabar::cinnabar nlohmann_json::nlohmann_json
                      cinnabar_flags)
add_executable(pool_driver pool_driver.cpp)
target_link_libraries(pool_driver PRIVATE cinnabar::cinnabar nlohmann_json::nlohmann_json
                      cinnabar_flags cinnabar_unoptimised)

set(environment
    CINNABAR_PROGRAM=$<TARGET_FILE:cinnabar_program>
    CINNABAR_POOL_DRIVER=$<TARGET_FILE:pool_driver>
    CINNABAR_POOL_MAKER=$<TARGET_FILE:pool_maker>
    CINNABAR_POOL_TELLER=$<TARGET_FILE:pool_teller>)
# Both read 200 pools, or 1,000 in the full suite. --seed N repeats a run; it prints its seed.
add_test(NAME format.independent_reader
         COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/independent_reader_test.py)
add_test(NAME format.reader
         COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/reader_test.py)
add_test(NAME format.features
         COMMAND ${Python3_EXECUTABLE} -B ${CMAKE_CURRENT_SOURCE_DIR}/features_test.py)
set_tests_properties(format.independent_reader format.reader format.features PROPERTIES
    LABELS format TIMEOUT 600
    ENVIRONMENT "${environment}")
# Two processes of its own, each with helpers.
set_tests_properties(format.independent_reader PROPERTIES PROCESSORS 2 COST ${cost_long})
