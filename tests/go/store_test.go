// The store's refusals, its options, and groups in one pool.

package tests

import (
	"bytes"
	"fmt"
	"io/fs"
	"math"
	"os"
	"os/exec"
	"reflect"
	"regexp"
	"strings"
	"sync"
	"testing"

	"cinnabar/raftstore"
	"github.com/hashicorp/raft"
)

func TestStoreRefusesBadInputAndChangesNothing(t *testing.T) {
	path := poolPath(t)
	store, logs := open(t, path), entries(5, 9, 1, 20)
	must(t, store.StoreLogs(logs))
	must(t, store.Set([]byte("text"), []byte("abc")))

	for _, bad := range [][]*raft.Log{
		append(entries(10, 10, 2, 1), entries(12, 12, 2, 1)...),
		append(entries(20, 20, 2, 1), nil),
		entries(0, 12, 2, 1),
		entries(6, 8, 2, 1),
		entries(1, 2, 2, 1),
		entries(1<<63, 1<<63, 2, 1),
	} {
		refused(t, store.StoreLogs(bad), raftstore.ErrInvalid)
	}
	refused(t, store.StoreLogs(entries(20, 20, 2, 64<<20)), raftstore.ErrTooLarge)
	refused(t, store.DeleteRange(6, 8), raftstore.ErrInvalid)
	refused(t, store.Set(make([]byte, 256), nil), raftstore.ErrTooLarge)
	refused(t, store.Set([]byte("text"), make([]byte, 64<<10+1)), raftstore.ErrTooLarge)
	refused(t, store.Set([]byte("cinnabar/import"), nil), raftstore.ErrInvalid)
	_, err := store.GetUint64([]byte("text"))
	refused(t, err, raftstore.ErrInvalid)
	must(t, store.StoreLogs(nil))

	store = reopen(t, store, path)
	wantBounds(t, store, 5, 9)
	wantEntries(t, store, logs...)
	wantValue(t, store, "text", "abc")
}

func TestStoreOverwritesASuffix(t *testing.T) {
	store := open(t, poolPath(t))
	must(t, store.StoreLogs(entries(5, 9, 1, 20)))
	must(t, store.StoreLogs(entries(8, 9, 2, 20)))
	wantEntries(t, store, append(entries(5, 7, 1, 20), entries(8, 9, 2, 20)...)...)
	must(t, store.StoreLogs(entries(3, 10, 3, 20)))
	wantBounds(t, store, 3, 10)
	wantEntries(t, store, entries(3, 10, 3, 20)...)
}

func TestStoreSharesNoBytesWithItsCaller(t *testing.T) {
	store, logs := open(t, poolPath(t)), entries(1, 1, 1, 20)
	must(t, store.StoreLogs(logs))
	logs[0].Data[0]++
	must(t, store.GetLog(1, logs[0]))
	logs[0].Data[1]++
	wantEntries(t, store, entries(1, 1, 1, 20)...)
}

func TestStoreTellsEmptyValuesFromMissingOnes(t *testing.T) {
	store := open(t, poolPath(t))
	_, err := store.Get(nil)
	refused(t, err, raftstore.ErrKeyNotFound)
	must(t, store.Set(nil, nil))
	wantValue(t, store, "", "")
}

func TestStoreRefusesTheWrongFile(t *testing.T) {
	path, options := poolPath(t), smallPool()
	options.Member = "a"
	store, err := raftstore.Open(path, options)
	must(t, err)
	_, err = raftstore.NewStore(path)
	refused(t, err, raftstore.ErrLocked)
	must(t, store.Close())
	_, err = raftstore.Open(path, raftstore.Options{Member: "b"})
	refused(t, err, raftstore.ErrWrongMember)
	_, err = raftstore.Open(path, raftstore.Options{Member: "a\x00b"})
	refused(t, err, raftstore.ErrInvalid)
	_, err = raftstore.NewStore(path + ".missing/raft.pool")
	refused(t, err, fs.ErrNotExist)

	bolt, boltPath := newBoltStore(t)
	must(t, bolt.Close())
	before, err := os.ReadFile(boltPath)
	must(t, err)
	_, err = raftstore.NewStore(boltPath)
	refused(t, err, raftstore.ErrNotAPool)
	if after, _ := os.ReadFile(boltPath); !bytes.Equal(before, after) {
		t.Fatal("the file of BoltDB has changed")
	}
}

func TestStoreWithTooFewSegmentsLeavesNoPool(t *testing.T) {
	path, options := poolPath(t), smallPool()
	options.SegmentBytes = 1 << 20
	_, err := raftstore.Open(path, options)
	refused(t, err, raftstore.ErrInvalid)
	open(t, path)
}

func TestStoreRefusesACopyUnlessItIsAccepted(t *testing.T) {
	program := os.Getenv("CINNABAR_PROGRAM")
	if program == "" {
		t.Skip("CINNABAR_PROGRAM does not name the command line")
	}
	path := poolPath(t)
	store := open(t, path)
	must(t, store.SetUint64([]byte("CurrentTerm"), 7))
	must(t, store.Close())
	if output, err := exec.Command(program, "copy", path, path+".copy").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, output)
	}
	_, err := raftstore.NewStore(path + ".copy")
	refused(t, err, raftstore.ErrCopied)
	store, err = raftstore.Open(path+".copy", raftstore.Options{AcceptCopy: true})
	must(t, err)
	wantNumber(t, reopen(t, store, path+".copy"), "CurrentTerm", 7)
}

func TestStoreReportsCorruptionWithItsIndex(t *testing.T) {
	path := poolPath(t)
	store := open(t, path)
	for _, log := range entries(1, 9, 1, 200) {
		must(t, store.StoreLog(log))
	}
	must(t, store.Close())
	file, err := os.ReadFile(path)
	must(t, err)
	must(t, os.WriteFile(path, bytes.ReplaceAll(file, []byte("<4,1>"), []byte("<4,2>")), 0o600))
	_, err = raftstore.NewStore(path)
	refused(t, err, raftstore.ErrCorrupt)
	if !regexp.MustCompile(`(entry 4|after entry 3) of Raft group 0`).MatchString(err.Error()) {
		t.Fatal(err)
	}
}

func TestStoreGrowsByDefault(t *testing.T) {
	options := smallPool()
	options.MaxPoolBytes = 0
	store, err := raftstore.Open(poolPath(t), options)
	must(t, err)
	defer store.Close()
	logs := entries(1, 2, 1, smallPoolBytes/2)
	must(t, store.StoreLogs(logs))
	wantEntries(t, store, logs...)
}

// A member that installs a snapshot keeps its trailing entries, which may fill the pool.
func TestStoreTakesAGapInAFullPool(t *testing.T) {
	store := open(t, poolPath(t))
	next := fill(t, store) + 100
	must(t, store.StoreLogs(entries(next, next+3, 2, 1000)))
	wantBounds(t, store, next, next+3)
}

// A follower deletes a conflicting suffix, and the pool refuses its replacement. The engine then
// keeps its old last index, and appends after that if it becomes the leader.
func TestStoreRefusesAGapThatNoSnapshotCovers(t *testing.T) {
	store := open(t, poolPath(t))
	last := fill(t, store)
	must(t, store.DeleteRange(last, last))
	refused(t, store.StoreLogs(entries(last, last, 2, 1<<20)), raftstore.ErrFull)
	refused(t, store.StoreLogs(entries(last+1, last+1, 3, 0)), raftstore.ErrInvalid)
	wantBounds(t, store, 1, last-1)
}

// The conflict is at the first entry, so its deletion looks like a compaction of the whole log.
func TestStoreRefusesAGapAfterAConflictAtItsFirstEntry(t *testing.T) {
	store := open(t, poolPath(t))
	must(t, store.StoreLogs(entries(5, 9, 1, 20)))
	must(t, store.DeleteRange(5, 9))
	refused(t, store.StoreLogs(entries(5, 5, 2, 32<<20)), raftstore.ErrFull)
	refused(t, store.StoreLogs(entries(10, 10, 3, 0)), raftstore.ErrInvalid)
	must(t, store.StoreLogs(entries(5, 6, 2, 20)))
	must(t, store.DeleteRange(5, 6))
	refused(t, store.StoreLogs(entries(7, 7, 2, 32<<20)), raftstore.ErrFull)
	must(t, store.StoreLogs(entries(7, 7, 2, 20)))
}

func TestStoreThatMustExistIsNotCreated(t *testing.T) {
	path := poolPath(t)
	_, err := raftstore.Open(path, raftstore.Options{MustExist: true})
	refused(t, err, fs.ErrNotExist)
	must(t, open(t, path).Close())
	store, err := raftstore.Open(path, raftstore.Options{MustExist: true})
	must(t, err)
	must(t, store.Close())
}

func TestStoreCanBeClosedDuringCalls(t *testing.T) {
	store := open(t, poolPath(t))
	must(t, store.StoreLogs(entries(1, 1, 1, 20)))
	calls := []func() error{
		func() error { return store.GetLog(1, new(raft.Log)) },
		func() error { _, err := store.LastIndex(); return err },
		func() error { return store.SetUint64([]byte("CurrentTerm"), 1) },
	}
	results := make(chan error)
	for _, call := range calls {
		go func(call func() error) {
			err := call()
			for results <- err; err == nil; {
				err = call()
			}
			results <- err
		}(call)
		must(t, <-results)
	}
	must(t, store.Close())
	for range calls {
		refused(t, <-results, raftstore.ErrClosed)
	}
	must(t, store.Close())
}

// writeGroup also checks that an error has the message of its own call, on whichever thread.
func writeGroup(store *raftstore.Store, group uint64) error {
	for _, log := range entries(1, 30, group, 100) {
		if err := store.StoreLog(log); err != nil {
			return err
		}
		err := store.Set(make([]byte, 256), nil)
		if !strings.Contains(fmt.Sprint(err), fmt.Sprintf("group %d ", group)) {
			return fmt.Errorf("group %d got the error %v", group, err)
		}
	}
	return store.DeleteRange(1, group)
}

func TestStoresOfGroupsShareAPool(t *testing.T) {
	pool, err := raftstore.OpenPool(poolPath(t), smallPool())
	must(t, err)
	defer pool.Close()
	stores := make([]*raftstore.Store, 8)
	var writers sync.WaitGroup
	for i := range stores {
		stores[i], err = pool.OpenGroup(uint64(i))
		must(t, err)
		writers.Add(1)
		go func(group int) {
			defer writers.Done()
			if err := writeGroup(stores[group], uint64(group)); err != nil {
				t.Error(err)
			}
		}(i)
	}
	writers.Wait()

	_, err = pool.OpenGroup(3)
	refused(t, err, raftstore.ErrLocked)
	refused(t, pool.RemoveGroup(3), raftstore.ErrLocked)
	must(t, stores[3].Close())
	refused(t, stores[3].DeleteRange(1, 9), raftstore.ErrClosed)
	must(t, pool.RemoveGroup(3))
	groups, err := pool.Groups()
	if err != nil || !reflect.DeepEqual(groups, []uint64{0, 1, 2, 4, 5, 6, 7}) {
		t.Fatal(groups, err)
	}
	for _, group := range groups {
		wantBounds(t, stores[group], group+1, 30)
		wantEntries(t, stores[group], entries(group+1, 30, group, 100)...)
	}
	must(t, pool.Close())
	refused(t, stores[0].GetLog(30, new(raft.Log)), raftstore.ErrClosed)
	refused(t, stores[0].DeleteRange(0, math.MaxUint64), raftstore.ErrClosed)
}

func TestStoreHasMetricsUntilItIsClosed(t *testing.T) {
	store := open(t, poolPath(t))
	must(t, store.StoreLogs(entries(1, 3, 1, 20)))
	text, err := store.MetricsText()
	must(t, err)
	if !strings.Contains(text, "\ncinnabar_raft_groups 1\n") {
		t.Fatalf("the metrics lack the group:\n%s", text)
	}
	must(t, store.Close())
	_, err = store.MetricsText()
	refused(t, err, raftstore.ErrClosed)
}
