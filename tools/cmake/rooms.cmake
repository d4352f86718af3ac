# The rooms of the engine, lowest first, and what each may use: the one table from which the
# libraries are linked, the layering tests are made and the package is exported. An arrow that is
# not here does not exist; adding one is a decision about the design, not a fix for a build.
#
#   cinnabar_may_use(ROOM rooms... [EXTERNAL targets...] [FOLDER path])
#
# FOLDER is relative to engine/ and defaults to the name. It may lie within another room's.
# A room may also use whatever the rooms it names may use, but not their external libraries.
set_property(GLOBAL PROPERTY CINNABAR_TABLE "")

function(cinnabar_may_use ROOM)
    cmake_parse_arguments(PARSE_ARGV 1 MAY "" "FOLDER" "EXTERNAL")
    if(NOT MAY_FOLDER)
        set(MAY_FOLDER ${ROOM})
    endif()
    set(below)
    foreach(room IN LISTS MAY_UNPARSED_ARGUMENTS)
        get_property(further GLOBAL PROPERTY CINNABAR_BELOW_${room})
        list(APPEND below ${room} ${further})
    endforeach()
    list(REMOVE_DUPLICATES below)
    set_property(GLOBAL APPEND PROPERTY CINNABAR_TABLE ${ROOM})
    set_property(GLOBAL PROPERTY CINNABAR_BELOW_${ROOM} ${below})
    set_property(GLOBAL PROPERTY CINNABAR_EXTERNAL_${ROOM} ${MAY_EXTERNAL})
    set_property(GLOBAL PROPERTY CINNABAR_FOLDER_${ROOM} ${MAY_FOLDER})
endfunction()

cinnabar_may_use(base)
cinnabar_may_use(os base EXTERNAL Threads::Threads)
cinnabar_may_use(seam base)
cinnabar_may_use(wait os seam EXTERNAL Threads::Threads)
cinnabar_may_use(locks wait)
cinnabar_may_use(commit base)
cinnabar_may_use(format base)
cinnabar_may_use(medium os seam format EXTERNAL PkgConfig::PMEM)
cinnabar_may_use(pool medium os EXTERNAL PkgConfig::PMEMOBJ)
cinnabar_may_use(log pool wait EXTERNAL Threads::Threads)
cinnabar_may_use(raft log EXTERNAL Threads::Threads)
cinnabar_may_use(node commit locks log EXTERNAL Threads::Threads)
cinnabar_may_use(services node EXTERNAL Threads::Threads PkgConfig::PMEM)
cinnabar_may_use(backup services EXTERNAL PkgConfig::CINNABAR_BACKUP)
cinnabar_may_use(ipc node EXTERNAL PkgConfig::GRPC)
cinnabar_may_use(metrics node raft EXTERNAL PkgConfig::PROMETHEUS)
cinnabar_may_use(sim log EXTERNAL Threads::Threads FOLDER crashkit/sim)
cinnabar_may_use(cluster sim node FOLDER verify/commit)
cinnabar_may_use(explain sim FOLDER crashkit/explain)
cinnabar_may_use(crash_search explain FOLDER crashkit/search)
cinnabar_may_use(crash crash_search EXTERNAL PkgConfig::PMEM FOLDER crashkit/mapped)
cinnabar_may_use(preload crash EXTERNAL PkgConfig::PMEM PkgConfig::PMEMOBJ
                 FOLDER crashkit/mapped/preload)
cinnabar_may_use(crash_trace crash_search EXTERNAL PkgConfig::SECCOMP FOLDER crashkit/trace)
cinnabar_may_use(crash_directory crash_trace FOLDER crashkit/directory)
cinnabar_may_use(crash_command crash crash_directory FOLDER crashkit/command)
cinnabar_may_use(trials explain FOLDER verify/log)
