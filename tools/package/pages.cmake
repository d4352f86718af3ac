# cmake -DSOURCE=tree -DTO=folder -P pages.cmake: lays out the manual as it is installed. Each link
# is rewritten for that layout, and a file to which a page links is copied, so that no link is dead.
cmake_minimum_required(VERSION 3.25)

# Sets `installed` to the place of a file of the source tree.
function(place_of path)
    if(path MATCHES "^(engine/doc/|bindings/examples/|README.md$)")
        string(REGEX REPLACE "^(engine/doc|bindings)/" "" name ${path})
        set(installed ${name} PARENT_SCOPE)
    elseif(path MATCHES "([^/]*)/README.md$")
        set(installed README.${CMAKE_MATCH_1}.md PARENT_SCOPE)
    else()
        set(installed source/${path} PARENT_SCOPE)
    endif()
endfunction()

function(write_page path name)
    file(READ ${SOURCE}/${path} text)
    cmake_path(GET path PARENT_PATH from)
    cmake_path(GET name PARENT_PATH to)
    string(REPLACE "](" "<link>" text "${text}")    # An unmatched bracket would break a list.
    string(REGEX MATCHALL "<link>[A-Za-z0-9_./-]+[#)]" links "${text}")
    foreach(link IN LISTS links)
        string(REGEX MATCH "<link>(.*)(.)" whole ${link})
        set(end ${CMAKE_MATCH_2})
        cmake_path(APPEND from ${CMAKE_MATCH_1} OUTPUT_VARIABLE target)
        cmake_path(NORMAL_PATH target)
        if(NOT EXISTS ${SOURCE}/${target})    # It is code, such as a lambda.
            continue()
        endif()
        place_of(${target})
        if(NOT target MATCHES "[.]md$")
            configure_file(${SOURCE}/${target} ${TO}/${installed} COPYONLY)
        endif()
        file(RELATIVE_PATH relative ${TO}/${to} ${TO}/${installed})
        string(REPLACE "${link}" "](${relative}${end}" text "${text}")
    endforeach()
    string(REPLACE "<link>" "](" text "${text}")
    file(WRITE ${TO}/${name} "${text}")
endfunction()

file(REMOVE_RECURSE ${TO})
file(COPY ${SOURCE}/bindings/examples DESTINATION ${TO}
     PATTERN CMakeLists.txt EXCLUDE PATTERN __pycache__ EXCLUDE)
file(GLOB_RECURSE pages RELATIVE ${SOURCE} ${SOURCE}/engine/doc/*.md)
foreach(page README.md bindings/README.md bindings/pmemlog/README.md bindings/python/README.md
        bindings/go/README.md bindings/libraft/README.md ${pages})
    place_of(${page})
    write_page(${page} ${installed})
endforeach()
# Pages that have moved since a release also keep their installed names.
write_page(engine/doc/internals/TESTING.md QUICKSILVER.md)
write_page(engine/doc/internals/FAILURE_SCENARIOS.md TRAPS.md)
foreach(page start/INSTALL start/TUTORIAL guides/CRASH guides/CRASH_DIRECTORY guides/LOG
        guides/POSTGRES guides/RAFT guides/ROCKSDB guides/RPC guides/SERVICES guides/TRANSACTIONS
        operating/BACKUP operating/ETCD operating/OPERATING operating/PERSISTENT_MEMORY
        reference/CLI reference/GLOSSARY reference/LIMITS reference/REFERENCE internals/COMMIT
        internals/DECISIONS internals/FORMAT internals/SCALE)
    cmake_path(GET page FILENAME name)
    write_page(engine/doc/${page}.md ${name}.md)
endforeach()
