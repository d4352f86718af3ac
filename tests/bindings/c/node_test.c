// Transactions, with a participant that adds up bytes.
#include "expect.h"

#include <pthread.h>
#include <stdatomic.h>

static struct {
    cnb_node* node;
    cnb_participant* self;
    int sum, undone;
    int32_t vote;
    atomic_int alarms;
    cnb_replay* replay;
    cnb_question* _Atomic question;
} till;

static void add_to(void* sum, const cnb_written* written) {
    *(int*)sum += *(const char*)written->payload.data;
}
static int32_t recover(void* context, const cnb_bytes* checkpoint, cnb_replay* replay) {
    EXPECT(context == &till);
    till.sum = checkpoint != NULL ? *(const char*)checkpoint->data : 0;
    cnb_written written = {.size = sizeof written};
    int32_t result;
    while ((result = cnb_replay_next(till.replay = replay, &written)) == CNB_OK)
        if (written.outcome == CNB_COMMITTED) add_to(&till.sum, &written);
    return result;
}
static char state[1000000];
static int32_t recover_in_pieces(void* bytes_read, cnb_replay* replay) {
    uint64_t bytes, *at = bytes_read;
    cnb_bytes piece;
    int32_t result = cnb_replay_checkpoint_bytes(replay, &bytes);
    if (result != CNB_OK) return result;
    for (*at = 0; (result = cnb_replay_next_checkpoint_piece(replay, &piece)) == CNB_OK;
         *at += piece.length)
        EXPECT(piece.length < bytes && memcmp(piece.data, state + *at, piece.length) == 0);
    EXPECT(*at == bytes);
    return result;
}
static int32_t recover_whole(void* bytes_read, const cnb_bytes* checkpoint, cnb_replay* replay) {
    EXPECT(replay != NULL && memcmp(checkpoint->data, state, checkpoint->length) == 0);
    *(uint64_t*)bytes_read = checkpoint->length;
    return CNB_OK;
}
static int32_t vote(void* context, cnb_tid tid, cnb_question* question) {
    EXPECT(context == &till && tid.node == 3);
    FAILS(BUSY, cnb_close(till.node));
    till.question = question;
    return till.vote;
}
static void end(void* context, cnb_tid tid, uint32_t how) {
    EXPECT(context == &till && tid.node == 3);
    OK(cnb_participant_read_back(till.self, add_to,
                                 how == CNB_ENDING_COMMITTED ? &till.sum : &till.undone));
}
static void count_alarm(void* context, const char* what) {
    EXPECT(context == &till && strstr(what, "77 is not a valid vote"));
    ++till.alarms;
}
static void note_ending(void* heard, uint32_t how) {
    *(uint32_t*)heard = how;
}

static void restart(void) {
    OK(cnb_close(till.node));
    OK(cnb_close(till.self));
    // With the size of ABI version 3, the last field must be ignored.
    const cnb_participant_options own = {56,  "till", CNB_TWO_PHASE,     1, recover, vote,
                                         end, &till,  recover_in_pieces, 0, 0};
    OK(cnb_participant_open(&own, &till.self));
    const cnb_node_options options = {.size = sizeof options,
                                      .id = 3,
                                      .participants = &till.self,
                                      .participant_count = 1,
                                      .on_alarm = count_alarm,
                                      .context = &till};
    FAILS(FAILED, cnb_participant_checkpoint(till.self, "", 0, NULL, 0));
    FAILS(NOT_FOUND, cnb_node_open("none", &options, &till.node));
    OK(cnb_node_open("pool", &options, &till.node));
    cnb_node* second;
    FAILS(INVALID_ARGUMENT, cnb_node_open("pool", &options, &second));
    FAILS(CLOSED, cnb_replay_next(till.replay, NULL));
}

static cnb_tid tid;
static cnb_transaction* pay(char amount, int32_t with_vote) {
    cnb_transaction* transaction;
    cnb_work* work;
    OK(cnb_transaction_begin(till.node, 0, &transaction, &tid));
    OK(cnb_participant_enter(till.self, tid, &work));
    OK(cnb_work_append(work, &amount, 1, 0, NULL));
    FAILS(WORKING, cnb_transaction_commit(transaction));
    OK(cnb_close(work));
    till.vote = with_vote;
    till.question = NULL;
    return transaction;
}

static void* answer_later(void* transaction) {
    while (till.question == NULL) usleep(1000);
    FAILS(BUSY, cnb_transaction_abort(transaction));
    OK(cnb_question_append(till.question, "\10", 1, 0, NULL));
    FAILS(INVALID_ARGUMENT, cnb_question_answer(till.question, CNB_VOTE_LATER));
    OK(cnb_question_answer(till.question, CNB_VOTE_RECOVERABLE));
    FAILS(CLOSED, cnb_question_answer(till.question, CNB_VOTE_ABORT));
    return NULL;
}

static void a_checkpoint_comes_back_in_pieces_or_whole(void) {
    for (size_t i = 0; i < sizeof state; ++i) state[i] = (char)(i % 251);
    uint64_t bytes_read;
    cnb_participant* store;
    cnb_node* node;
    cnb_checkpoint_writer* writer;
    cnb_participant_options own = {sizeof own,
                                   "store",
                                   CNB_TWO_PHASE,
                                   1,
                                   recover_whole,
                                   NULL,
                                   end,
                                   &bytes_read,
                                   recover_in_pieces,
                                   0,
                                   0};
    const cnb_node_options options = {
        .size = sizeof options, .participants = &store, .participant_count = 1};
    FAILS(INVALID_ARGUMENT, cnb_participant_open(&own, &store));
    make_pool("large");
    for (int run = 0; run < 3; ++run) {
        bytes_read = 0;
        own.recover = run == 2 ? recover_whole : NULL;
        own.recover_in_pieces = run == 2 ? NULL : recover_in_pieces;
        OK(cnb_participant_open(&own, &store));
        OK(cnb_node_open("large", &options, &node));
        EXPECT(bytes_read == (run == 0 ? 0 : sizeof state));
        OK(cnb_participant_begin_checkpoint(store, NULL, 0, &writer));
        FAILS(WORKING, cnb_participant_checkpoint(store, "", 0, NULL, 0));
        OK(cnb_checkpoint_writer_write(writer, state, 300000));
        if (run == 0) {
            OK(cnb_checkpoint_writer_write(writer, state + 300000, sizeof state - 300000));
            OK(cnb_checkpoint_writer_finish(writer));
        }
        OK(cnb_close(store));
        OK(cnb_close(node));
        FAILS(CLOSED, cnb_checkpoint_writer_finish(writer));
    }
}

static void count_notice(void* count, const char* what) {
    EXPECT(strstr(what, "the pool is a copy"));
    ++*(int*)count;
}

static void a_notice_arrives_unless_the_options_have_their_earlier_size(void) {
    cnb_node* node = NULL;
    make_pool("original");
    OK(cnb_node_open("original", NULL, &node));
    OK(cnb_backup_node(node, "backup", NULL));
    OK(cnb_close(node));
    for (int is_current = 0; is_current < 2; ++is_current) {
        int notices = 0;
        const cnb_node_options options = {
            .size = is_current ? sizeof options : offsetof(cnb_node_options, on_notice),
            .context = &notices,
            .on_notice = count_notice};
        OK(cnb_backup_restore("backup", is_current ? "new" : "old", NULL, NULL));
        OK(cnb_node_open(is_current ? "new" : "old", &options, &node));
        OK(cnb_close(node));
        EXPECT(notices == is_current);
    }
}

int main(void) {
    uint32_t outcome, forces, heard = 0;
    const char* reason;
    make_pool("pool");
    restart();
    cnb_transaction* transaction = pay(1, CNB_VOTE_RECOVERABLE);
    OK(cnb_node_on_end(till.node, tid, CNB_DELAYED, note_ending, &heard));
    OK(cnb_transaction_commit(transaction));
    OK(cnb_transaction_get_end(transaction, &outcome, NULL, &forces));
    EXPECT(till.sum == 1 && outcome == CNB_COMMITTED && forces == 1 &&
           heard == CNB_ENDING_COMMITTED);
    FAILS(CLOSED, cnb_question_answer(till.question, CNB_VOTE_ABORT));
    FAILS(INVALID_ARGUMENT, cnb_participant_read_back(till.self, add_to, &till.sum));
    OK(cnb_participant_checkpoint(till.self, "\1", 1, NULL, 0));

    FAILS(ABORTED, cnb_transaction_commit(transaction = pay(2, 77)));
    OK(cnb_transaction_get_end(transaction, NULL, &reason, NULL));
    OK(cnb_node_outcome(till.node, tid, &outcome));
    EXPECT(till.undone == 2 && till.alarms == 1 && outcome == CNB_ABORTED &&
           strcmp(reason, "refused") == 0);

    pthread_t other;
    pthread_create(&other, NULL, answer_later, transaction = pay(4, CNB_VOTE_LATER));
    OK(cnb_transaction_commit(transaction));
    pthread_join(other, NULL);

    cnb_work* work;  // left open, as its transaction is
    transaction = pay(16, CNB_VOTE_RECOVERABLE);
    OK(cnb_participant_enter(till.self, tid, &work));
    restart();
    EXPECT(till.sum == 1 + 4 + 8 && till.undone == 2 + 16);
    FAILS(CLOSED, cnb_work_force(work));
    FAILS(CLOSED, cnb_transaction_commit(transaction));
    OK(cnb_close(till.node));
    FAILS(CLOSED, cnb_participant_enter(till.self, tid, &work));
    a_checkpoint_comes_back_in_pieces_or_whole();
    a_notice_arrives_unless_the_options_have_their_earlier_size();
}
