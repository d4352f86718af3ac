#include "participant.hpp"

#include <stdexcept>

#include "arguments.hpp"

namespace cinnabar::c {

namespace {

struct HeldWork final : Object {
    static constexpr Kind kKind{"work", Threads::one_at_a_time};
    explicit HeldWork(Work work) : value(std::move(work)) {}
    // A commit may wait for it, and would take the half for the whole.
    void cut_short() override { value.doom(); }
    Work value;
};

constexpr Kind kReplay{"replay", Threads::its_own};
constexpr Kind kQuestion{"question"};
constexpr Kind kCheckpointWriter{"checkpoint writer", Threads::one_at_a_time};
using HeldReplay = Held<Replay*, kReplay>;
using HeldQuestion = Held<Question, kQuestion>;
using HeldCheckpointWriter = Held<CheckpointWriter, kCheckpointWriter>;

static_assert(CNB_VOTE_READ_ONLY == int(Vote::read_only) && CNB_VOTE_ABORT == int(Vote::abort) &&
              CNB_ENDING_LOST == int(Ending::lost) && CNB_ABORTED == int(Outcome::aborted));

// Whose end() this thread is in. Its node is there so long, also one that closes.
class BeingTold {
  public:
    BeingTold(const Participant* who, const Tid& of) : participant(who), tid(of) {}
    ~BeingTold() { innermost = outer_; }

    static inline thread_local const BeingTold* innermost = nullptr;
    const Participant* const participant;
    const Tid tid;

  private:
    const BeingTold* const outer_ = std::exchange(innermost, this);
};

std::optional<Vote> vote_from(int32_t vote) {
    if (vote == CNB_VOTE_NONE) return Vote::none;
    if (vote == CNB_VOTE_ONLY_LOCKS) return Vote::only_locks;
    if (vote < CNB_VOTE_READ_ONLY || vote > CNB_VOTE_ABORT) return {};
    return static_cast<Vote>(vote);
}

cnb_written written_for_c(const Written& written, size_t size) {
    return {.size = size,
            .payload = {written.payload.data(), written.payload.size()},
            .lsn = written.lsn.value,
            .tid = tid_for_c(written.tid),
            .kind = written.kind,
            .outcome = static_cast<uint32_t>(written.outcome)};
}

std::vector<Tid> open_tids(const cnb_tid* open, size_t count) {
    std::vector<Tid> tids;
    for (const cnb_tid& tid : list_of(open, count, "open")) tids.push_back(tid_from(tid));
    return tids;
}

}  // namespace

cnb_node* node_of(Member& member) {
    if (cnb_node* const node = member.node) return node;
    refuse(CNB_E_FAILED,
           "participant '" + member.member_name() + "' is not part of an open node yet");
}

Tid tid_from(const cnb_tid& tid) {
    if (tid.incarnation > UINT32_MAX) refuse_argument("tid", "is not a valid transaction id");
    return {{{tid.node}, static_cast<uint32_t>(tid.incarnation)}, tid.sequence};
}

cnb_tid tid_for_c(const Tid& tid) {
    return {tid.birth.node.value, tid.birth.incarnation, tid.sequence};
}

// The usual one is 0 in C.
ServiceClass role_from(uint32_t role) {
    return role == CNB_TWO_PHASE ? ServiceClass::two_phase
                                 : choice_of(role - CNB_STATELESS, ServiceClass::delayed, "role");
}

Participant::Participant(const cnb_participant_options& options)
    : Service(given(options.name, "name"), role_from(options.role),
              options.keeps_records != 0 ? Keeps::records : Keeps::nothing),
      callbacks_(options) {
    given(options.end, "end");
    if (options.recover != nullptr && options.recover_in_pieces != nullptr)
        refuse_argument("recover", "must be NULL if 'recover_in_pieces' is set");
}

Result<void> Participant::recover(Replay& replay) {
    const bool is_in_pieces = callbacks_.recover_in_pieces != nullptr;
    if (!is_in_pieces && callbacks_.recover == nullptr) return Service::recover(replay);
    std::optional<cnb_bytes> whole;
    if (!is_in_pieces && replay.checkpoint_bytes()) {
        const auto& state = replay.checkpoint();
        // The callback must not take an unreadable checkpoint for none. This call has the error.
        if (!state) return replay.next_checkpoint_piece().map([](Bytes) {});
        whole = {state->data(), state->size()};
    }
    const Lent<HeldReplay, cnb_replay> lent(&replay);
    const InCallback inside(InCallback::a_node);
    const int32_t result =
        is_in_pieces
            ? callbacks_.recover_in_pieces(callbacks_.context, lent.get())
            : callbacks_.recover(callbacks_.context, whole ? &*whole : nullptr, lent.get());
    if (result >= 0) return {};
    return fail(Errc::failed, "participant '" + name() + "' failed to recover: " +
                                  std::to_string(result) + " (" + cnb_error_name(result) + ")");
}

std::optional<Vote> Participant::vote(const Question& question) {
    if (question.is_early() && callbacks_.votes_early == 0) return Vote::none;
    if (callbacks_.vote == nullptr) return Service::vote(question);
    Lent<HeldQuestion, cnb_question> lent(question);
    const InCallback inside(InCallback::a_node);
    const int32_t vote = callbacks_.vote(callbacks_.context, tid_for_c(question.tid()), lent.get());
    if (const std::optional<Vote> valid = vote_from(vote)) return valid;
    if (vote != CNB_VOTE_LATER)
        throw std::runtime_error(std::to_string(vote) + " is not a valid vote");
    lent.leave_to_callee();
    return {};
}

void Participant::end(const Tid& tid, Ending how) {
    const InCallback inside(InCallback::a_node);
    const BeingTold told(this, tid);
    callbacks_.end(callbacks_.context, tid_for_c(tid), static_cast<uint32_t>(how));
}

extern "C" {

int32_t cnb_participant_open(const cnb_participant_options* options,
                             cnb_participant** participant) {
    return guarded([&] {
        cnb_participant*& place = place_for(participant);
        const cnb_participant_options stated =
            grown_options_of(options, offsetof(cnb_participant_options, recover_in_pieces),
                             offsetof(cnb_participant_options, votes_early),
                             offsetof(cnb_participant_options, has_lock_free_readers));
        make_handle<HeldParticipant>(place, nullptr, std::make_shared<Participant>(stated));
    });
}

int32_t cnb_participant_enter(cnb_participant* participant, cnb_tid tid, cnb_work** work) {
    return guarded([&] {
        cnb_work*& place = place_for(work);
        const InNode<Participant> held(participant);
        make_handle<HeldWork>(place, held->node, must(held->enter(tid_from(tid))));
    });
}

int32_t cnb_participant_checkpoint(cnb_participant* participant, const void* state, size_t length,
                                   const cnb_tid* open, size_t open_count) {
    return guarded([&] {
        const InNode<Participant> held(participant);
        must(held->checkpoint(bytes_of(state, length), open_tids(open, open_count)));
    });
}

int32_t cnb_participant_begin_checkpoint(cnb_participant* participant, const cnb_tid* open,
                                         size_t open_count, cnb_checkpoint_writer** writer) {
    return guarded([&] {
        cnb_checkpoint_writer*& place = place_for(writer);
        const InNode<Participant> held(participant);
        make_handle<HeldCheckpointWriter>(
            place, held->node, must(held->begin_checkpoint(open_tids(open, open_count))));
    });
}

int32_t cnb_checkpoint_writer_write(cnb_checkpoint_writer* writer, const void* data,
                                    size_t length) {
    return guarded(
        [&] { must(Pin<HeldCheckpointWriter>(writer)->value.write(bytes_of(data, length))); });
}

int32_t cnb_checkpoint_writer_finish(cnb_checkpoint_writer* writer) {
    return guarded([&] { must(Pin<HeldCheckpointWriter>(writer)->value.finish()); });
}

int32_t cnb_participant_read_back(cnb_participant* participant,
                                  void (*look)(void* context, const cnb_written* written),
                                  void* context) {
    return guarded([&] {
        const Pin<HeldParticipant> held(participant);
        const Participant& reader = member_as<Participant>(*held->value);
        const BeingTold* const told = BeingTold::innermost;
        given(look, "look");
        if (told == nullptr || told->participant != &reader)
            refuse(CNB_E_INVALID_ARGUMENT,
                   "a participant can read back records only from its own 'end' callback");
        must(reader.read_back(told->tid, [&](const Written& one) {
            const cnb_written written = written_for_c(one, sizeof written);
            look(context, &written);
        }));
    });
}

int32_t cnb_work_append(cnb_work* work, const void* data, size_t length, uint16_t kind,
                        uint64_t* lsn) {
    return guarded([&] {
        give(lsn, must(Pin<HeldWork>(work)->value.append(bytes_of(data, length), kind)).value);
    });
}

int32_t cnb_work_force(cnb_work* work) {
    return guarded([&] { must(Pin<HeldWork>(work)->value.force()); });
}

int32_t cnb_work_doom(cnb_work* work) {
    return guarded([&] { Pin<HeldWork>(work)->value.doom(); });
}

int32_t cnb_work_note_write(cnb_work* work) {
    return guarded([&] { Pin<HeldWork>(work)->value.note_write(); });
}

int32_t cnb_replay_next(cnb_replay* replay, cnb_written* written) {
    return guarded([&] {
        check_size(written);
        const std::optional<Written> next = must(Pin<HeldReplay>(replay)->value->next());
        if (next && written != nullptr) *written = written_for_c(*next, written->size);
        return next ? CNB_OK : CNB_END;
    });
}

int32_t cnb_replay_checkpoint_bytes(cnb_replay* replay, uint64_t* bytes) {
    return guarded([&] {
        const std::optional<uint64_t> length = Pin<HeldReplay>(replay)->value->checkpoint_bytes();
        give(bytes, length.value_or(0));
        return length ? CNB_OK : CNB_END;
    });
}

int32_t cnb_replay_next_checkpoint_piece(cnb_replay* replay, cnb_bytes* piece) {
    return guarded([&] {
        return give_piece(piece, must(Pin<HeldReplay>(replay)->value->next_checkpoint_piece()));
    });
}

int32_t cnb_question_append(cnb_question* question, const void* data, size_t length, uint16_t kind,
                            uint64_t* lsn) {
    return guarded([&] {
        const Pin<HeldQuestion> held(question);
        give(lsn, must(held->value.append(bytes_of(data, length), kind)).value);
    });
}

int32_t cnb_question_answer(cnb_question* question, int32_t vote) {
    return guarded([&] {
        const Question asked = Pin<HeldQuestion>(question)->value;
        const std::optional<Vote> valid = vote_from(vote);
        if (!valid) refuse_argument("vote", "is not a valid vote");
        retire(question);
        asked.answer(*valid);
    });
}

int32_t cnb_question_is_early(cnb_question* question, uint32_t* is_early) {
    return guarded([&] { give(is_early, Pin<HeldQuestion>(question)->value.is_early()); });
}

}  // extern "C"

}  // namespace cinnabar::c
