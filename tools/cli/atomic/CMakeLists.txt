# For `cinnabar atomic`: it runs a command in a private view of a folder, and finds its changes.
add_library(cinnabar_atomic STATIC folder_copy.cpp folder_listing.cpp leftovers.cpp
                                   mount_aliases.cpp private_view.cpp upper_layer.cpp
                                   view_changes.cpp view_choice.cpp view_limits.cpp)
if(NOT CINNABAR_SANITIZE)    # Its time goes into system calls.
    target_compile_options(cinnabar_atomic PRIVATE $<$<CONFIG:Release,RelWithDebInfo>:-O1>)
endif()
target_include_directories(cinnabar_atomic PUBLIC ${cinnabar_SOURCE_DIR}/tools/cli
                                           PRIVATE ${cinnabar_SOURCE_DIR}/engine)
target_link_libraries(cinnabar_atomic PUBLIC cinnabar::cinnabar PRIVATE cinnabar_flags)
