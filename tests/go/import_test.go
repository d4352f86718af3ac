// Importing a store: from BoltDB, after kills, and where it must be refused.

package tests

import (
	"encoding/binary"
	"errors"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"

	"cinnabar/raftstore"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb"
)

func newBoltStore(t *testing.T) (*raftboltdb.BoltStore, string) {
	path := filepath.Join(scratch(t), "raft.db")
	store, err := raftboltdb.NewBoltStore(path)
	must(t, err)
	t.Cleanup(func() { store.Close() })
	return store, path
}

// The source needs more than one batch.
const sourceFirst, sourceLast, sourceEntryBytes = 101, 350, 6000

// watchedSource calls a function before each read of an entry.
type watchedSource struct {
	*raft.InmemStore
	beforeRead func(index uint64) error
}

func newSource(beforeRead func(index uint64) error) watchedSource {
	store := raft.NewInmemStore() // Its writes cannot fail.
	store.StoreLogs(entries(sourceFirst, sourceLast, 7, sourceEntryBytes))
	store.SetUint64([]byte("CurrentTerm"), 9)
	store.SetUint64([]byte("LastVoteTerm"), 8)
	store.Set([]byte("LastVoteCand"), []byte("b"))
	return watchedSource{store, beforeRead}
}

func (s watchedSource) GetLog(index uint64, log *raft.Log) error {
	if s.beforeRead != nil {
		if err := s.beforeRead(index); err != nil {
			return err
		}
	}
	return s.InmemStore.GetLog(index, log)
}

func importAndCompare(t *testing.T, store *raftstore.Store, path string) {
	t.Helper()
	source := newSource(nil)
	must(t, store.Import(source, source))
	wantBounds(t, store, sourceFirst, sourceLast)
	store = reopen(t, store, path)
	refused(t, store.Import(source, source), raftstore.ErrImported)
	wantEntries(t, store, entries(sourceFirst, sourceLast, 7, sourceEntryBytes)...)
	wantNumber(t, store, "CurrentTerm", 9)
	wantNumber(t, store, "LastVoteTerm", 8)
	wantValue(t, store, "LastVoteCand", "b")
}

func TestImportMovesAMemberFromBoltDB(t *testing.T) {
	bolt, _ := newBoltStore(t)
	snapshots := raft.NewInmemSnapshotStore()
	member := startSingle(t, bolt, snapshots)
	member.apply(10)
	must(t, member.Snapshot().Error())
	member.apply(5)
	member.stop()
	must(t, bolt.SetUint64([]byte("own"), 42))

	store := open(t, poolPath(t))
	must(t, store.Import(bolt, bolt, "own", "missing"))
	first, last := bounds(t, bolt)
	wantBounds(t, store, first, last)
	wantNumber(t, store, "own", 42)
	wantValue(t, store, "LastVoteCand", "a")
	startSingle(t, store, snapshots).wantCommands(15)
}

func TestImportSkipsEntriesBeforeAGap(t *testing.T) {
	bolt, _ := newBoltStore(t)
	logs := entries(1<<40, 1<<40+5, 2, 20)
	logs[0].Extensions, logs[1].Type = []byte("extension"), raft.LogBarrier
	must(t, bolt.StoreLogs(append(entries(1, 9, 1, 20), logs...)))
	store := open(t, poolPath(t))
	must(t, store.Import(bolt, bolt))
	wantBounds(t, store, 1<<40, 1<<40+5)
	wantEntries(t, store, logs...)
}

func TestImportOfAnEmptyStore(t *testing.T) {
	bolt, _ := newBoltStore(t)
	store, snapshots := open(t, poolPath(t)), raft.NewInmemSnapshotStore()
	must(t, store.Import(bolt, bolt))
	startSingle(t, store, snapshots).wantCommands(0)
}

func TestImportIsNotDoneIfTheSourceHasMore(t *testing.T) {
	empty, source := raft.NewInmemStore(), newSource(nil)
	mistaken := open(t, poolPath(t))
	must(t, mistaken.Import(empty, empty))
	refused(t, mistaken.Import(source, source), raftstore.ErrInUse)

	store := open(t, poolPath(t))
	must(t, source.Set([]byte("own"), []byte("value")))
	must(t, store.Import(source, source))
	must(t, store.SetUint64([]byte("CurrentTerm"), 20))
	refused(t, store.Import(source, source), raftstore.ErrImported)
	refused(t, store.Import(empty, empty), raftstore.ErrImported)
	refused(t, store.Import(source, source, "own"), raftstore.ErrInUse)
	must(t, source.SetUint64([]byte("LastVoteTerm"), 9))
	refused(t, store.Import(source, source), raftstore.ErrInUse)
}

func TestImportKeepsOwnNumbersOrRefuses(t *testing.T) {
	source, store := newSource(nil), open(t, poolPath(t))
	must(t, source.SetUint64([]byte("apart"), 90))
	must(t, source.Set([]byte("text"), []byte("8 bytes.")))
	must(t, source.SetUint64([]byte("little"), 90))
	must(t, source.Set([]byte("little"), binary.LittleEndian.AppendUint64(nil, 90)))
	refused(t, store.Import(source, source, "little"), raftstore.ErrInvalid)
	must(t, store.Import(source, source, "apart", "text"))
	wantNumber(t, store, "apart", 90)
	wantValue(t, store, "text", "8 bytes.")
}

func TestImportRefusesAStoreInUse(t *testing.T) {
	source, voted, appended := newSource(nil), open(t, poolPath(t)), open(t, poolPath(t))
	must(t, voted.SetUint64([]byte("CurrentTerm"), 1))
	must(t, appended.StoreLogs(entries(1, 2, 1, 20)))
	refused(t, voted.Import(source, source), raftstore.ErrInUse)
	refused(t, appended.Import(source, source), raftstore.ErrInUse)
	wantNumber(t, voted, "CurrentTerm", 1)
	wantBounds(t, appended, 1, 2)
}

func TestImportCanBeRepeatedAfterErrors(t *testing.T) {
	path := poolPath(t)
	store := open(t, path)
	unreadable := errors.New("unreadable")
	source := newSource(func(uint64) error { return unreadable })
	refused(t, store.Import(source, source), unreadable)

	term := uint64(9)
	source.beforeRead = func(uint64) error {
		term++
		return source.SetUint64([]byte("CurrentTerm"), term)
	}
	refused(t, store.Import(source, source), raftstore.ErrInvalid)

	must(t, source.StoreLogs(entries(sourceLast+1, sourceLast+10, 7, smallPoolBytes/10)))
	refused(t, store.Import(source, source), raftstore.ErrFull)
	refused(t, store.SetUint64([]byte("CurrentTerm"), 1), raftstore.ErrImportUnfinished)
	empty := raft.NewInmemStore()
	refused(t, store.Import(empty, empty), raftstore.ErrInvalid)
	importAndCompare(t, store, path)
}

// runImporter kills its process when Import reads an entry to copy it.
func runImporter(arguments []string) error {
	store, err := raftstore.Open(arguments[0], smallPool())
	if err != nil {
		return err
	}
	hasSearched := false // The search for a gap comes first, and ends below the first entry.
	source := newSource(func(index uint64) error {
		hasSearched = hasSearched || index < sourceFirst
		if hasSearched && strconv.FormatUint(index, 10) == arguments[1] {
			return syscall.Kill(syscall.Getpid(), syscall.SIGKILL)
		}
		return nil
	})
	return store.Import(source, source)
}

func TestImportCanBeRepeatedAfterKills(t *testing.T) {
	path := poolPath(t)
	for _, index := range []int{sourceFirst, sourceLast, (sourceFirst + sourceLast) / 2} {
		output, err := child("importer", path, strconv.Itoa(index)).CombinedOutput()
		if err == nil || err.Error() != "signal: killed" {
			t.Fatalf("%v: %s", err, output)
		}
		store := open(t, path)
		_, err = store.LastIndex()
		refused(t, err, raftstore.ErrImportUnfinished)
		_, transport := raft.NewInmemTransport("a")
		snapshots := raft.NewInmemSnapshotStore()
		_, err = raft.NewRaft(singleConfig(), new(history), store, store, snapshots, transport)
		if err == nil {
			t.Fatal("a member has started on half of a log")
		}
		must(t, store.Close())
	}
	importAndCompare(t, open(t, path), path)
}
