"""When a server in Python votes on its replies."""
import contextlib

import pytest

import cinnabar_log as cnb

SERVER = "ipc://server.socket"
DISK, MEMORY = None, "cache_line"


class Journal(cnb.Participant):
    """It logs its entries when it is asked to vote."""

    name, keeps_records = "journal", True

    def __init__(self, votes_early=False, defers=False):
        self.votes_early, self.defers = votes_early, defers
        self.asked, self.open, self.recovered = [], {}, []

    def add(self, request):
        with self.enter(request.tid):
            self.open.setdefault(request.tid, []).append(request.payload)

    def vote(self, question):
        self.asked.append(question.is_early)
        if self.defers:
            return cnb.Vote.NONE if question.is_early else cnb.Vote.RECOVERABLE
        for entry in self.open[question.tid]:
            question.append(entry)
        return cnb.Vote.RECOVERABLE

    def end(self, tid, outcome):
        del self.open[tid]

    def recover(self, checkpoint, records):
        self.recovered = [one.payload for one in records]


class Store(cnb.LoggedState):
    def apply(self, record): pass
    def save(self): return []
    def add(self, request): self.write(request, request.payload, [b""])


@contextlib.contextmanager
def nodes(participant, emulate, **options):
    for name in "server", "client":
        cnb.create(name, pool_bytes=8 << 20, segment_bytes=64 << 10)
    with (cnb.RpcNode("server", [participant], plain_text=True,
                      options=cnb.Options(emulate=emulate), **options) as server,
          cnb.RpcNode("client", id=2, peers=SERVER, plain_text=True) as client):
        for name in "add", "named":
            server.handle(name, participant.add)
        server.serve(SERVER)
        client.wait_for(SERVER, 60)
        yield server, client
        client.drain(60)


def book(client, *entries, name="add"):
    """Returns the number of prepare requests that the commit has needed."""
    before = client.counters()["messages_sent"]["prepare"]
    with client.begin() as transaction:
        for entry in entries:
            client.call(transaction, SERVER, name, entry)
    return client.counters()["messages_sent"]["prepare"] - before


@pytest.mark.parametrize("emulate", [DISK, MEMORY])
def test_a_participant_that_has_not_declared_it_is_asked_once(emulate):
    with nodes(journal := Journal(), emulate) as (_, client):
        for _ in range(50):
            book(client, b"fee")
        book(client, b"debit", b"credit")
    assert len(journal.asked) == 51
    with cnb.Node("server", [journal := Journal()]):
        assert journal.recovered == [b"fee"] * 50 + [b"debit", b"credit"]


@pytest.mark.parametrize("emulate, options, of_add, of_named", [
    (DISK, {}, 1, 1), (MEMORY, {}, 0, 0), (DISK, {"early_vote": "always"}, 0, 0),
    (MEMORY, {"early_vote": "off"}, 1, 1), (DISK, {"early_votes": {"named": "leaf"}}, 1, 0),
    (MEMORY, {"early_votes": {"named": "off"}}, 0, 1)])
def test_only_the_options_and_the_medium_decide(emulate, options, of_add, of_named):
    with nodes(Store("store"), emulate, **options) as (_, client):
        assert {book(client, b"key") for _ in range(50)} == {of_add}
        assert book(client, b"key", name="named") == of_named


@pytest.mark.parametrize("defers, asked", [(False, [True, True]), (True, [True, True, False])])
def test_a_participant_that_declares_it_can_tell_and_defer(defers, asked):
    with nodes(journal := Journal(votes_early=True, defers=defers), MEMORY) as (_, client):
        assert book(client, b"debit", b"credit") == defers
    assert journal.asked == asked


def test_the_final_vote_cannot_be_deferred(pool):
    journal = Journal(votes_early=True)
    journal.vote = lambda question: cnb.Vote.NONE
    with cnb.Node(pool, [journal]) as node, pytest.raises(cnb.Aborted), node.begin() as transaction:
        journal.open[transaction.tid] = []
        journal.enter(transaction).close()


@pytest.mark.parametrize("options", [{"early_vote": True}, {"early_votes": {"add": "yes"}}])
def test_a_wrong_option_names_the_choices(options):
    with pytest.raises(cnb.InvalidArgument, match="'off', 'leaf', 'always'"):
        cnb.RpcNode(None, plain_text=True, **options)
