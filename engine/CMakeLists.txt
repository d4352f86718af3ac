# The rooms. Which may use which stands in tools/cmake/rooms.cmake; tests/layering proves it.
include(${cinnabar_SOURCE_DIR}/tools/cmake/proto.cmake)
include(${cinnabar_SOURCE_DIR}/tools/cmake/rooms.cmake)

# The C++ ABI may change with each minor version.
function(cinnabar_shared_room TARGET SOURCES EXTERNAL)
    add_library(${TARGET} SHARED ${SOURCES})
    set_target_properties(${TARGET} PROPERTIES VERSION ${PROJECT_VERSION} DEFINE_SYMBOL ""
                          SOVERSION ${PROJECT_VERSION_MAJOR}.${PROJECT_VERSION_MINOR})
    foreach(library IN LISTS EXTERNAL)    # Its inline functions call them from other libraries.
        target_link_libraries(${TARGET} INTERFACE $<LINK_ONLY:${library}>)
    endforeach()
endfunction()

# These are not part of cinnabar::cinnabar. The first three link further libraries, and programs do
# not ship the simulator and what is built on it. They are always static.
set(apart backup ipc metrics sim cluster explain crash_search crash crash_trace crash_directory
    crash_command trials)

# cinnabar_room(NAME SOURCES file ... [USES room ...] [LIBRARIES target ...])
# USES and LIBRARIES say what this room takes of what the table allows it; more is an error.
function(cinnabar_room NAME)
    cmake_parse_arguments(PARSE_ARGV 1 ROOM "" "" "SOURCES;USES;LIBRARIES")
    get_property(table GLOBAL PROPERTY CINNABAR_TABLE)
    get_property(below GLOBAL PROPERTY CINNABAR_BELOW_${NAME})
    get_property(external GLOBAL PROPERTY CINNABAR_EXTERNAL_${NAME})
    list(REMOVE_ITEM ROOM_USES ${below})
    list(REMOVE_ITEM ROOM_LIBRARIES ${external})
    if(NOT NAME IN_LIST table OR ROOM_USES OR ROOM_LIBRARIES OR ROOM_UNPARSED_ARGUMENTS)
        message(FATAL_ERROR "${NAME}: tools/cmake/rooms.cmake does not allow it: "
                            "${ROOM_USES} ${ROOM_LIBRARIES} ${ROOM_UNPARSED_ARGUMENTS}")
    endif()

    if(CINNABAR_SHARED_LIBS AND NOT NAME IN_LIST apart)
        cinnabar_shared_room(cinnabar_${NAME} "${ROOM_SOURCES}" "${external}")
    else()
        add_library(cinnabar_${NAME} STATIC ${ROOM_SOURCES})
    endif()
    add_library(cinnabar::${NAME} ALIAS cinnabar_${NAME})
    set_target_properties(cinnabar_${NAME} PROPERTIES EXPORT_NAME ${NAME}
                          POSITION_INDEPENDENT_CODE ON)
    target_include_directories(cinnabar_${NAME}
        PUBLIC $<BUILD_INTERFACE:${cinnabar_SOURCE_DIR}/engine/include>
        PRIVATE ${cinnabar_SOURCE_DIR}/engine)
    target_compile_features(cinnabar_${NAME} PUBLIC cxx_std_20)
    list(TRANSFORM below PREPEND cinnabar_)
    foreach(room IN LISTS below)
        if(TARGET ${room})
            target_link_libraries(cinnabar_${NAME} PUBLIC ${room})
        endif()
    endforeach()
    target_link_libraries(cinnabar_${NAME} PUBLIC tl::expected
                          PRIVATE $<BUILD_INTERFACE:cinnabar_flags> ${external})
    set_property(GLOBAL APPEND PROPERTY CINNABAR_ROOMS ${NAME})
endfunction()

get_property(table GLOBAL PROPERTY CINNABAR_TABLE)
foreach(room IN LISTS table)
    get_property(folder GLOBAL PROPERTY CINNABAR_FOLDER_${room})
    add_subdirectory(${folder})
endforeach()

# The whole engine, as embedders name it.
get_property(rooms GLOBAL PROPERTY CINNABAR_ROOMS)
list(REMOVE_ITEM rooms ${apart})
list(TRANSFORM rooms PREPEND cinnabar_)
add_library(cinnabar_cinnabar INTERFACE)
add_library(cinnabar::cinnabar ALIAS cinnabar_cinnabar)
set_target_properties(cinnabar_cinnabar PROPERTIES EXPORT_NAME cinnabar)
target_link_libraries(cinnabar_cinnabar INTERFACE ${rooms})

if(CINNABAR_INSTALL)
    include(${cinnabar_SOURCE_DIR}/tools/cmake/install.cmake)
endif()
