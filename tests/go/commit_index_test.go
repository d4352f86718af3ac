// The commit index that newer versions of hashicorp/raft keep in the log store.

package tests

import (
	"testing"

	"cinnabar/raftstore"
	"github.com/hashicorp/raft"
)

type commitTrackingLogStore interface {
	raft.LogStore
	StageCommitIndex(index uint64) error
	GetCommitIndex() (uint64, error)
}

func wantCommitIndex(t *testing.T, store commitTrackingLogStore, want uint64) {
	t.Helper()
	if index, err := store.GetCommitIndex(); err != nil || index != want {
		t.Fatalf("the commit index is %d (%v), and not %d", index, err, want)
	}
}

func TestStoreCommitIndexIsStoredOnlyWithTheNextEntries(t *testing.T) {
	path := poolPath(t)
	store := open(t, path)
	must(t, store.StoreLogs(entries(1, 5, 1, 10)))
	must(t, store.StageCommitIndex(3))
	must(t, store.SetUint64([]byte("CurrentTerm"), 2))
	wantCommitIndex(t, store, 0)
	must(t, store.StoreLogs(entries(6, 7, 2, 10)))
	must(t, store.StageCommitIndex(6))
	store = reopen(t, store, path)
	wantCommitIndex(t, store, 3)

	must(t, store.StageCommitIndex(7))
	refused(t, store.StoreLogs(entries(2, 3, 2, 10)), raftstore.ErrInvalid)
	must(t, store.StoreLogs(entries(8, 8, 2, 10)))
	wantCommitIndex(t, store, 3)
	refused(t, store.SetUint64([]byte("cinnabar/commit-index"), 8), raftstore.ErrInvalid)
}

func TestStoreCommitIndexCoversNoEntryThatWasNotStored(t *testing.T) {
	store := open(t, poolPath(t))
	must(t, store.StageCommitIndex(9))
	must(t, store.StoreLogs(entries(1, 5, 1, 10)))
	must(t, store.StoreLogs(entries(6, 9, 1, 10)))
	wantCommitIndex(t, store, 5)
	must(t, store.DeleteRange(1, 9))
	wantCommitIndex(t, store, 0)
}
