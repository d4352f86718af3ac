// The decision register in memory fulfils the contract that etcd does.
#include "commit/decision_register.hpp"

#include "register_contract.hpp"

namespace cinnabar::commit::contract {

INSTANTIATE_TYPED_TEST_SUITE_P(InMemory, RegisterContract, DecisionRegister);

}  // namespace cinnabar::commit::contract
