#include "verify/session/simulated_link.hpp"

#include <algorithm>
#include <utility>

namespace cinnabar::cluster {

namespace {

// A real link ends after so long without a packet.
constexpr uint64_t kSilenceMax = 5'000'000;

}  // namespace

void SimulatedLink::at_owner(Time when, const std::function<void(SimulatedLink&)>& what) {
    if (has_ended_) return;
    cluster_.world().at(when, owner_.in_this_life([self = shared_from_this(), what] {
        self->owner_.when_awake([self, what] { what(*self); });
    }));
}

void SimulatedLink::connect(const std::shared_ptr<SimulatedLink>& other) {
    other_ = other;
    is_connected_ = true;
    for (const std::string& packet : std::exchange(unsent_, {})) carry(packet);
}

Time SimulatedLink::next_arrival() {
    World& world = cluster_.world();
    Time arrival = world.now() + cluster_.draw_delay();
    if (world.chance(cluster_.faults().silence)) arrival += microseconds(world.below(kPause));
    return last_arrival_ = std::max(last_arrival_, arrival);
}

void SimulatedLink::send_bytes(std::string_view head, std::string_view tail,
                               ipc::Urgency /*urgency*/) {
    if (has_ended_ || is_broken_ || owner_.is_dying()) return;
    std::string packet = std::string(head).append(tail);
    is_connected_ ? carry(packet) : unsent_.push_back(std::move(packet));
    cluster_.may_crash(owner_, "a packet that was sent");
}

void SimulatedLink::carry(const std::string& packet) {
    const auto other = other_.lock();
    if (!other || is_broken_) return;
    if (!cluster_.world().chance(cluster_.faults().cut))
        return cluster_.world().at(next_arrival(), [other, packet] { other->on_arrival(packet); });
    cluster_.count_cut();
    notice_break();
    other->notice_break();
}

// The packets that arrive while the owner stands still are read together.
void SimulatedLink::on_arrival(std::string packet) {
    World& world = cluster_.world();
    if (has_ended_) return;
    if (world.chance(cluster_.faults().pause))
        owner_.pause_until(world.now() + microseconds(world.below(kPause)));
    unread_.push_back(std::move(packet));
    at_owner(world.now(), &SimulatedLink::deliver);
}

void SimulatedLink::deliver() {
    const std::vector<std::string> packets = std::exchange(unread_, {});
    const std::vector<std::string_view> views(packets.begin(), packets.end());
    if (!has_ended_ && !views.empty()) hearer_.hear(shared_from_this(), views);
}

void SimulatedLink::notice_break() {
    World& world = cluster_.world();
    is_broken_ = true;
    const microseconds delay(world.below(world.chance(0.95) ? kNotice : kSilenceMax));
    at_owner(world.now() + delay,
             [](SimulatedLink& self) { self.end("the connection has broken"); });
}

void SimulatedLink::vanish() {
    if (std::exchange(has_ended_, true)) return;
    if (const auto other = other_.lock()) other->notice_break();
}

void SimulatedLink::end(const std::string& why) {
    if (has_ended_ || owner_.is_dying()) return;
    at_owner(cluster_.world().now() + cluster_.draw_delay(),
             [why](SimulatedLink& self) { self.hearer_.hear_end(self.shared_from_this(), why); });
    has_ended_ = true;
    const auto other = other_.lock();
    if (!other || is_broken_) return;
    other->at_owner(next_arrival() + microseconds(1), [why](SimulatedLink& self) {
        self.deliver();
        self.end(why);
    });
}

}  // namespace cinnabar::cluster
