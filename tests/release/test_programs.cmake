# make_release has a release include this, so that today's test programs link its libraries.
add_subdirectory(${CMAKE_CURRENT_LIST_DIR}/../dax/faults faults)

add_executable(direct_node ${CMAKE_CURRENT_LIST_DIR}/direct_node.cpp)
target_compile_features(direct_node PRIVATE cxx_std_20)
target_link_libraries(direct_node PRIVATE cinnabar::ipc cinnabar::cinnabar)
