// What a node says of its transactions (ipc/session/orders.cpp), for people. Each throws
// Json::exception if it has another shape.
#pragma once

#include <string>

#include "output.hpp"

namespace cinnabar::tool {

void print_list(const Json& transactions);
void print_breadcrumbs(const Json& transactions);
void print_counters(const Json& counters);
// The tree of its calls, as far as the node `here` knows it.
void print_tree(const Json& transaction, const std::string& here);
// What is safe to do. `is_running`: the node; else its pool was looked at.
std::string explanation_of(const Json& transaction, bool is_running);

}  // namespace cinnabar::tool
