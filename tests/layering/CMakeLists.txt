# The arrows between the rooms, proved from the table in tools/cmake/rooms.cmake:
#   layering.includes      every #include of the engine names a room or library that it allows
#   layering.headers.ROOM  each header of the room compiles alone, with only the rooms below on the
#                          include path; "public": each public header, without any room
#   layering.link.ROOM     the whole library links with only the rooms below and its own libraries
# The last two are targets that the test builds, so that they cost nothing while nothing changed.
cinnabar_tests_start(ALL_OF engine)

get_property(rooms GLOBAL PROPERTY CINNABAR_TABLE)
set(engine ${cinnabar_SOURCE_DIR}/engine)

function(add_build_test NAME TARGET)
    add_test(NAME ${NAME} COMMAND ${CMAKE_COMMAND} --build ${CMAKE_BINARY_DIR} --target ${TARGET}
             --parallel 2)
    set_tests_properties(${NAME} PROPERTIES LABELS layering RESOURCE_LOCK build_tree TIMEOUT 600)
endfunction()

# Each header of FOLDER (under engine/), as INCLUDE_PREFIX/name.hpp, with only LINKS to see.
function(add_header_test NAME FOLDER INCLUDE_PREFIX)
    set(view ${CMAKE_CURRENT_BINARY_DIR}/view/${NAME})
    file(REMOVE_RECURSE ${view})
    foreach(link IN LISTS ARGN)
        string(REGEX REPLACE "^include/" "" seen_as ${link})
        get_filename_component(parent ${view}/${seen_as} DIRECTORY)
        file(MAKE_DIRECTORY ${parent})
        file(CREATE_LINK ${engine}/${link} ${view}/${seen_as} SYMBOLIC)
    endforeach()

    file(GLOB_RECURSE headers CONFIGURE_DEPENDS RELATIVE ${engine}/${FOLDER}
         ${engine}/${FOLDER}/*.hpp)
    list(FILTER headers EXCLUDE REGEX "^preload/")    # That is a room of its own.
    set(sources)
    foreach(header IN LISTS headers)
        set(source ${CMAKE_CURRENT_BINARY_DIR}/alone/${NAME}/${header}.cpp)
        set(line "#include \"${INCLUDE_PREFIX}/${header}\"\n")
        file(CONFIGURE OUTPUT ${source} CONTENT "${line}${line}" @ONLY)
        list(APPEND sources ${source})
    endforeach()
    if(NOT sources)
        return()
    endif()
    add_library(layering_headers_${NAME} OBJECT EXCLUDE_FROM_ALL ${sources})
    set_target_properties(layering_headers_${NAME} PROPERTIES UNITY_BUILD OFF)
    target_include_directories(layering_headers_${NAME} PRIVATE ${view})
    target_compile_options(layering_headers_${NAME} PRIVATE -Wall -Wextra -Wshadow -Wconversion
                           -Wpedantic -Werror -O0 -g0)
    get_property(external GLOBAL PROPERTY CINNABAR_EXTERNAL_${NAME})
    target_link_libraries(layering_headers_${NAME} PRIVATE tl::expected ${external})
    if(EXISTS ${engine}/${FOLDER}/include)
        target_include_directories(layering_headers_${NAME} PRIVATE ${engine}/${FOLDER}/include)
    endif()
    if(TARGET cinnabar_${NAME}_proto)
        target_link_libraries(layering_headers_${NAME} PRIVATE cinnabar_${NAME}_proto)
    endif()
    add_build_test(layering.headers.${NAME} layering_headers_${NAME})
    if(NOT NAME STREQUAL "public")    # Together these compile for minutes.
        set_property(TEST layering.headers.${NAME} APPEND PROPERTY LABELS full)
    endif()
endfunction()

# The room as a shared library of its own. The rooms below are such libraries too: what they link
# does not help this one, so a call past them stays undefined.
function(add_link_test ROOM)
    get_property(below GLOBAL PROPERTY CINNABAR_BELOW_${ROOM})
    get_property(external GLOBAL PROPERTY CINNABAR_EXTERNAL_${ROOM})
    list(TRANSFORM below PREPEND layering_link_)
    file(CONFIGURE OUTPUT ${CMAKE_CURRENT_BINARY_DIR}/empty.cpp CONTENT "\n")
    add_library(layering_link_${ROOM} SHARED EXCLUDE_FROM_ALL
                ${CMAKE_CURRENT_BINARY_DIR}/empty.cpp)
    set_target_properties(layering_link_${ROOM} PROPERTIES
                          LINK_DEPENDS $<TARGET_FILE:cinnabar_${ROOM}>)
    add_dependencies(layering_link_${ROOM} cinnabar_${ROOM})
    target_link_libraries(layering_link_${ROOM} PRIVATE
        -Wl,--no-undefined -Wl,--no-copy-dt-needed-entries
        -Wl,--whole-archive $<TARGET_FILE:cinnabar_${ROOM}> -Wl,--no-whole-archive
        ${below} ${external})
    add_build_test(layering.link.${ROOM} layering_link_${ROOM})
endfunction()

set(table)
foreach(room IN LISTS rooms)
    get_property(below GLOBAL PROPERTY CINNABAR_BELOW_${room})
    get_property(external GLOBAL PROPERTY CINNABAR_EXTERNAL_${room})
    get_property(folder GLOBAL PROPERTY CINNABAR_FOLDER_${room})
    set(folders_below)
    foreach(lower IN LISTS below)
        get_property(lower_folder GLOBAL PROPERTY CINNABAR_FOLDER_${lower})
        list(APPEND folders_below ${lower_folder})
    endforeach()
    list(JOIN folders_below "," below_words)
    list(JOIN external "," external_words)
    list(APPEND table "${folder}=${below_words}=${external_words}")
    if(TARGET cinnabar_${room})
        add_header_test(${room} ${folder} ${folder} ${folder} ${folders_below} include/cinnabar)
        add_link_test(${room})
    endif()
endforeach()
add_header_test(public include/cinnabar cinnabar include/cinnabar)

add_test(NAME layering.includes
         COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/includes.py ${engine} ${table})
set_tests_properties(layering.includes PROPERTIES LABELS layering)
set_tests_properties(layering.headers.public PROPERTIES COST ${cost_long})
