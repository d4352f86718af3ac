# libraft on cinnabar, against its own store and against no store.
if(TARGET cinnabar_libraft)
    add_subdirectory(libraft)
endif()
