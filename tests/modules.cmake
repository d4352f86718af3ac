# A module is a folder of tests, which `tools/test MODULE` builds and runs alone. It builds the
# targets of that folder, and selects the tests by the label tests/MODULE.

# Sets RESULT to the folder and all folders of the build below it.
function(cinnabar_folders_from RESULT FOLDER)
    set(found ${FOLDER})
    get_property(children DIRECTORY ${FOLDER} PROPERTY SUBDIRECTORIES)
    foreach(child IN LISTS children)
        cinnabar_folders_from(below ${child})
        list(APPEND found ${below})
    endforeach()
    set(${RESULT} ${found} PARENT_SCOPE)
endfunction()

# cinnabar_tests_start([TARGET...] [ALL_OF FOLDER...]) names the programs and libraries of other
# folders that this folder's tests start or load. Those folders must come earlier in the build. It
# ignores what the build leaves out.
function(cinnabar_tests_start)
    cmake_parse_arguments(PARSE_ARGV 0 STARTED "" "" ALL_OF)
    set(targets ${STARTED_UNPARSED_ARGUMENTS})
    cinnabar_folders_from(folders ${cinnabar_SOURCE_DIR})
    foreach(folder IN LISTS folders)
        foreach(top IN LISTS STARTED_ALL_OF)
            string(FIND ${folder}/ ${cinnabar_SOURCE_DIR}/${top}/ position)
            if(position EQUAL 0)
                get_property(defined DIRECTORY ${folder} PROPERTY BUILDSYSTEM_TARGETS)
                list(APPEND targets ${defined})
            endif()
        endforeach()
    endforeach()

    file(RELATIVE_PATH name ${cinnabar_SOURCE_DIR} ${CMAKE_CURRENT_SOURCE_DIR})
    string(MAKE_C_IDENTIFIER started_by_${name} name)
    add_custom_target(${name} ALL)
    foreach(target IN LISTS targets)
        if(TARGET ${target})
            add_dependencies(${name} ${target})
        endif()
    endforeach()
endfunction()

# Labels the tests of each folder below the current one, and lists the modules for tools/test.
function(cinnabar_list_modules)
    cinnabar_folders_from(folders ${CMAKE_CURRENT_SOURCE_DIR})
    list(POP_FRONT folders)
    set(lines "")
    foreach(folder IN LISTS folders)
        file(RELATIVE_PATH module ${CMAKE_CURRENT_SOURCE_DIR} ${folder})
        set_property(DIRECTORY ${folder} PROPERTY LABELS tests/${module})
        string(APPEND lines "${module}\n")
    endforeach()
    file(WRITE ${CMAKE_CURRENT_BINARY_DIR}/modules.txt "${lines}")
endfunction()
