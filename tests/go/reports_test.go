// Situations from the bug reports of hashicorp/raft, its stores and their users.

package tests

import (
	"bytes"
	"math"
	"os"
	"testing"
	"time"

	"cinnabar/raftstore"
	"github.com/hashicorp/raft"
)

type bothStores interface {
	raft.LogStore
	raft.StableStore
}

// single is a cluster of one member in this process.
type single struct {
	*raft.Raft
	t       *testing.T
	history *history
}

func singleConfig() *raft.Config {
	config := quickConfig("a", 20*time.Millisecond)
	config.TrailingLogs = 2
	return config
}

var singleMembers = raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "a"}}}

func startSingle(t *testing.T, store bothStores, snapshots raft.SnapshotStore) single {
	_, transport := raft.NewInmemTransport("a")
	err := raft.BootstrapCluster(singleConfig(), store, store, snapshots, transport, singleMembers)
	if err != raft.ErrCantBootstrap {
		must(t, err)
	}
	state := new(history)
	node, err := raft.NewRaft(singleConfig(), state, store, store, snapshots, transport)
	must(t, err)
	member := single{node, t, state}
	t.Cleanup(member.stop)
	member.awaitLeadership()
	return member
}

func (s single) awaitLeadership() {
	eventually(s.t, "an election", func() bool { return s.Barrier(0).Error() == nil })
}

func (s single) stop() { must(s.t, s.Shutdown().Error()) }

func (s single) apply(count int) {
	for i := 0; i < count; i++ {
		must(s.t, s.Apply(command(uint64(i), 100), 0).Error())
	}
}

func (s single) wantCommands(count int) {
	s.t.Helper()
	if got := len(s.history.copy()); got != count {
		s.t.Fatalf("the state machine has %d commands; want %d", got, count)
	}
}

// hashicorp/raft-wal#2: the leader sends a snapshot only if GetLog returns exactly this error.
func TestReportMissingEntryOrKey(t *testing.T) {
	store := open(t, poolPath(t))
	exists, err := raft.HasExistingState(store, store, raft.NewInmemSnapshotStore())
	if exists || err != nil {
		t.Fatal(exists, err)
	}
	must(t, store.StoreLogs(entries(1, 9, 1, 20)))
	must(t, store.DeleteRange(1, 4))
	for _, index := range []uint64{0, 4, 10, 1 << 63, math.MaxUint64} {
		wantNoEntry(t, store, index)
	}
}

// hashicorp/raft#358: a compaction "from 26108 to 6079" must delete nothing.
func TestReportRangeEndsBeforeItStarts(t *testing.T) {
	store := open(t, poolPath(t))
	must(t, store.StoreLogs(entries(26108, 26110, 1, 20)))
	must(t, store.DeleteRange(26108, 6079))
	must(t, store.DeleteRange(26110, 26109))
	wantBounds(t, store, 26108, 26110)
}

// hashicorp/raft-wal#4: after all entries are deleted, the last index is 0, but the next is not 1.
func TestReportWholeLogDeleted(t *testing.T) {
	path := poolPath(t)
	store := open(t, path)
	for _, first := range []uint64{1, 10, 500, 495, 1} {
		must(t, store.StoreLogs(entries(first, first+8, 1, 20)))
		wantBounds(t, store, first, first+8)
		must(t, store.DeleteRange(0, math.MaxUint64))
		store = reopen(t, store, path)
		wantBounds(t, store, 0, 0)
	}
}

// hashicorp/raft#545: restoring a snapshot leaves a gap, with which the member must restart.
func TestReportGapAfterRestore(t *testing.T) {
	path, snapshots := poolPath(t), raft.NewInmemSnapshotStore()
	store := open(t, path)
	member := startSingle(t, store, snapshots)
	member.apply(10)
	backup := member.history.copy()[:4].encode()
	meta := raft.SnapshotMeta{Version: 1, Index: 1 << 40, Size: int64(len(backup))}
	must(t, member.Restore(&meta, bytes.NewReader(backup), 0))
	member.apply(3)
	member.stop()
	startSingle(t, reopen(t, store, path), snapshots).wantCommands(4 + 3)
}

// RecoverCluster, which operators use after the loss of a majority, leaves only a snapshot.
func TestReportRestartWithOnlyASnapshot(t *testing.T) {
	path, snapshots := poolPath(t), raft.NewInmemSnapshotStore()
	store := open(t, path)
	member := startSingle(t, store, snapshots)
	member.apply(10)
	member.stop()
	_, transport := raft.NewInmemTransport("a")
	must(t, raft.RecoverCluster(singleConfig(), new(history), store, store, snapshots, transport,
		singleMembers))
	store = reopen(t, store, path)
	wantBounds(t, store, 0, 0)
	member = startSingle(t, store, snapshots)
	member.apply(1)
	member.wantCommands(11)
}

// hashicorp/raft#429: an entry that could be read after its write had failed was missing after a
// restart.
func TestReportRefusedEntriesAreNotVisible(t *testing.T) {
	path := poolPath(t)
	store := open(t, path)
	must(t, store.StoreLogs(entries(1, 3, 1, 20)))
	refused(t, store.StoreLogs(entries(4, 13, 1, smallPoolBytes/10)), raftstore.ErrFull)
	wantNoEntry(t, store, 4)
	wantBounds(t, store, 1, 3)
	wantBounds(t, reopen(t, store, path), 1, 3)
}

// hashicorp/consul#21875: members with a full store came back only after all data was deleted.
// The engine panics if it cannot store its term, which it does at every start.
func TestReportFullStoreRecovers(t *testing.T) {
	path, snapshots := poolPath(t), raft.NewInmemSnapshotStore()
	store := open(t, path)
	member := startSingle(t, store, snapshots)
	accepted := 0
	for ; ; accepted++ {
		if err := member.Apply(command(0, 200<<10), 0).Error(); err != nil {
			refused(t, err, raftstore.ErrFull)
			break
		}
	}
	must(t, member.Snapshot().Error())
	member.awaitLeadership()
	must(t, member.Apply(command(0, 200<<10), 0).Error())
	member.wantCommands(accepted + 1)
	member.stop()

	last := fill(t, store)
	store = reopen(t, store, path)
	for term := uint64(100); term < 200; term++ {
		must(t, store.SetUint64([]byte("CurrentTerm"), term))
		must(t, store.Set([]byte("LastVoteCand"), []byte("another member")))
	}
	must(t, store.DeleteRange(0, last-1))
	must(t, store.StoreLogs(entries(last+1, last+1, 200, 200<<10)))
}

// hashicorp/consul#5181 and #866: the file kept growing although the log was compacted.
func TestReportFileDoesNotGrow(t *testing.T) {
	path, options := poolPath(t), smallPool()
	options.MaxPoolBytes = 0
	store, err := raftstore.Open(path, options)
	must(t, err)
	defer store.Close()
	must(t, store.SetUint64([]byte("CurrentTerm"), 1))
	const size, count = 4000, 64
	for first := uint64(1); first*size < 4*smallPoolBytes; first += count {
		must(t, store.StoreLogs(entries(first, first+count-1, 1, size)))
		must(t, store.DeleteRange(0, first-1))
	}
	wantNumber(t, store, "CurrentTerm", 1)
	file, err := os.Stat(path)
	must(t, err)
	if file.Size() > smallPoolBytes {
		t.Fatalf("the pool has grown to %d bytes", file.Size())
	}
}
