# The library within other programs and other builds.
add_library(hidden_plugin MODULE plugin.cpp)
target_link_libraries(hidden_plugin PRIVATE cinnabar::cinnabar cinnabar_flags)
target_link_options(hidden_plugin PRIVATE
                    LINKER:--version-script=${CMAKE_CURRENT_SOURCE_DIR}/plugin.map)
if(NOT CINNABAR_SHARED_LIBS)    # Otherwise the plug-ins have no copies of their own.
    cinnabar_test(embedding SOURCES unload_test.cpp UNOPTIMISED)
    add_dependencies(test_embedding hidden_plugin)
endif()

foreach(name IN ITEMS configures shared)
    add_test(NAME embedding.parent.${name}
             COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/parent_test ${name} ${cinnabar_SOURCE_DIR})
    set_tests_properties(embedding.parent.${name} PROPERTIES TIMEOUT 900)
endforeach()
set_tests_properties(embedding.parent.shared PROPERTIES LABELS full)
