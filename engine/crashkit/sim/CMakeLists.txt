# The simulator, and the hook build, which is for tests alone.
cinnabar_room(sim
    SOURCES budget.cpp crash_medium.cpp explore.cpp hooks.cpp image.cpp lazy_search.cpp
            pair_cover.cpp pending_line.cpp scheduler.cpp sectors.cpp sim_pool.cpp
            sparse_bytes.cpp trace.cpp
    USES log)

# The hook build (hooks.hpp): whoever links
#   cinnabar_hooks    compiles its own sources with hooks and gets their runtime
#   cinnabar_hooked   gets the engine compiled so, too, with the simulator beside it
# The hooks stand in the place of ThreadSanitizer's and exclude every sanitizer. They are known to
# work with gcc, whose copies of memory can be renamed in the source.
if(CINNABAR_SANITIZE OR NOT CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
    return()
endif()

# With what hooked sources are compiled, beside hooked_calls.hpp: what that makes calls of is left
# alone. Nor does a call that ends a function become a jump, or a hook would return to the caller of
# who makes the access.
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS hooked_calls.hpp)
file(STRINGS hooked_calls.hpp calls REGEX "CNB_HOOKED\\([a-z_]+\\);$")
list(TRANSFORM calls REPLACE ".*CNB_HOOKED\\(([a-z_]+)\\);" "-fno-builtin-\\1")
set_property(GLOBAL PROPERTY CINNABAR_HOOK_FLAGS
    -fsanitize=thread --param=tsan-instrument-func-entry-exit=0 -Wno-tsan ${calls}
    -fno-optimize-sibling-calls)

# cinnabar_add_hooks(NAME): a library of the runtime, whose users are compiled with hooks.
function(cinnabar_add_hooks NAME)
    set(here ${CMAKE_CURRENT_FUNCTION_LIST_DIR})
    add_library(${NAME} STATIC ${here}/hook_runtime.cpp ${here}/hooked_calls.cpp)
    target_include_directories(${NAME} PRIVATE ${cinnabar_SOURCE_DIR}/engine)
    target_compile_features(${NAME} PUBLIC cxx_std_20)
    get_property(flags GLOBAL PROPERTY CINNABAR_HOOK_FLAGS)
    set(there $<INSTALL_PREFIX>/${CMAKE_INSTALL_LIBDIR}/cmake/cinnabar)
    set(folder "$<BUILD_INTERFACE:${here}>$<INSTALL_INTERFACE:${there}>")
    target_compile_options(${NAME} INTERFACE ${flags} "SHELL:-include '${folder}/hooked_calls.hpp'")
    target_compile_definitions(${NAME} INTERFACE CINNABAR_HOOKS)
    target_link_libraries(${NAME} PRIVATE $<BUILD_INTERFACE:cinnabar_flags>)
endfunction()

cinnabar_add_hooks(cinnabar_hooks)
set_target_properties(cinnabar_hooks PROPERTIES EXCLUDE_FROM_ALL ON)
target_link_libraries(cinnabar_hooks INTERFACE $<TARGET_FILE:cinnabar_sim>)
set_target_properties(cinnabar_hooks PROPERTIES
                      INTERFACE_LINK_DEPENDS $<TARGET_FILE:cinnabar_sim>)

# Announces its ranges instead; its loads are not reported.
add_library(cinnabar_hooked_checksum OBJECT EXCLUDE_FROM_ALL
            ../../base/crc32c.cpp ../../base/crc32c_path.cpp)
target_compile_definitions(cinnabar_hooked_checksum PRIVATE CINNABAR_HOOKS)

# What the crash tests need of the rooms, as objects, with the trials' lives: an executable links
# them ahead of everything plain, and no plain library of the engine but the simulator comes behind.
add_library(cinnabar_hooked OBJECT EXCLUDE_FROM_ALL
    ../../base/check.cpp ../../base/escape.cpp ../../base/fork_guard.cpp ../../base/result.cpp
    ../../wait/blocking.cpp ../../wait/completion.cpp ../../base/memory_shortage.cpp
    ../../base/interruption.cpp ../../base/new_handler_chain.cpp
    ../../base/program_signals.cpp ../../wait/waits.cpp
    ../../base/spinning_mutex.cpp ../../base/thread_slot.cpp ../../seam/site.cpp
    ../../format/codec.cpp ../../format/verdict.cpp
    ../../pool/catalogue/superblock.cpp ../../pool/catalogue/tables.cpp
    ../../pool/mirror/compare_copies.cpp
    ../../log/read/check_pool.cpp ../../log/read/frame_source.cpp ../../log/read/reader_core.cpp
    ../../log/read/readable_stream.cpp ../../log/read/resolve_stream.cpp
    ../../log/read/segment_source.cpp ../../log/read/segment_summary.cpp
    ../../log/recovery/scan.cpp ../../log/space/copy_index.cpp ../../log/space/holder.cpp
    ../../log/space/reserved_space.cpp ../../log/write/writable_stream.cpp
    ../../verify/log/crash_in_recovery.cpp ../../verify/log/life.cpp ../../verify/log/oracle.cpp
    ../../verify/log/trial.cpp)
add_library(cinnabar::hooked ALIAS cinnabar_hooked)
target_link_libraries(cinnabar_hooked
    PUBLIC cinnabar_hooks INTERFACE $<TARGET_OBJECTS:cinnabar_hooked_checksum>
                                    $<TARGET_OBJECTS:cinnabar_hooked_stand_ins>)
add_library(cinnabar_hooked_stand_ins OBJECT EXCLUDE_FROM_ALL hooked_stand_ins.cpp)
foreach(name cinnabar_hooked cinnabar_hooked_checksum cinnabar_hooked_stand_ins)
    target_include_directories(${name} PRIVATE ${cinnabar_SOURCE_DIR}/engine
                               PUBLIC ${cinnabar_SOURCE_DIR}/engine/include)
    target_link_libraries(${name} PRIVATE cinnabar_flags PUBLIC tl::expected)
endforeach()
# clang-tidy sees each file once, as it is shipped.
set_target_properties(cinnabar_hooked cinnabar_hooked_checksum
                      PROPERTIES EXPORT_COMPILE_COMMANDS OFF)
