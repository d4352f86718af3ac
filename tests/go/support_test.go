// What the tests of the Go module share. They use only its public interface.

package tests

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strconv"
	"syscall"
	"testing"
	"time"

	"cinnabar/raftstore"
	"github.com/hashicorp/raft"
)

// Only a test that fails waits this long.
const patience = 90 * time.Second

const roleVariable = "CINNABAR_TEST_ROLE"

// The test program is also each of its child processes.
func TestMain(m *testing.M) {
	roles := map[string]func([]string) error{"member": runMember, "importer": runImporter}
	if role := roles[os.Getenv(roleVariable)]; role != nil {
		fmt.Fprintln(os.Stderr, role(os.Args[1:]))
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// child returns a command that runs this program in a role. It ends when the test does.
func child(role string, arguments ...string) *exec.Cmd {
	command := exec.Command("/proc/self/exe", arguments...)
	command.Env = append(os.Environ(), roleVariable+"="+role)
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return command
}

// loopbackNetwork returns the first three numbers of loopback addresses. They depend on the process
// id, so that tests can run at the same time, and a restarted member finds its port free.
func loopbackNetwork() string {
	return fmt.Sprintf("127.%d.%d.", 1+os.Getpid()/250%250, os.Getpid()%250)
}

func isFullSuite() bool { return os.Getenv("CINNABAR_TEST_FULL") == "1" }

// seeded prints its seed, which CINNABAR_TEST_SEED can set.
func seeded(t *testing.T) *rand.Rand {
	seed, err := strconv.ParseInt(os.Getenv("CINNABAR_TEST_SEED"), 10, 64)
	if err != nil {
		seed = time.Now().UnixNano()
	}
	t.Logf("CINNABAR_TEST_SEED=%d", seed)
	return rand.New(rand.NewSource(seed))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func refused(t *testing.T, err, kind error) {
	t.Helper()
	if !errors.Is(err, kind) {
		t.Fatalf("got the error %v; want %q", err, kind)
	}
}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(patience); !holds(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("timed out waiting for ", what)
		}
	}
}

const smallPoolBytes = 10 << 20

// smallPool returns options for a pool that cannot grow, and reuses its segments soon.
func smallPool() raftstore.Options {
	return raftstore.Options{
		PoolBytes:    smallPoolBytes,
		MaxPoolBytes: smallPoolBytes,
		SegmentBytes: 64 << 10,
	}
}

// scratch returns a temporary directory. It is in memory unless the full suite runs, because syncs
// on a busy disk would take most of the time.
func scratch(t *testing.T) string {
	if !isFullSuite() {
		if directory, err := os.MkdirTemp("/dev/shm", "cinnabar-go."); err == nil {
			t.Cleanup(func() { os.RemoveAll(directory) })
			return directory
		}
	}
	return t.TempDir()
}

func poolPath(t *testing.T) string { return filepath.Join(scratch(t), "raft.pool") }

func open(t *testing.T, path string) *raftstore.Store {
	t.Helper()
	store, err := raftstore.Open(path, smallPool())
	must(t, err)
	t.Cleanup(func() { store.Close() })
	return store
}

func reopen(t *testing.T, store *raftstore.Store, path string) *raftstore.Store {
	t.Helper()
	must(t, store.Close())
	return open(t, path)
}

// entries returns entries whose data of this size tells their index and term.
func entries(first, last, term uint64, size int) []*raft.Log {
	var logs []*raft.Log
	for index := first; index <= last; index++ {
		text := []byte(fmt.Sprintf("<%d,%d>", index, term))
		data := bytes.Repeat(text, size/len(text)+1)[:size]
		logs = append(logs, &raft.Log{Index: index, Term: term, Data: data})
	}
	return logs
}

// fill appends entries until not even an empty one fits, and returns the last index.
func fill(t *testing.T, store *raftstore.Store) uint64 {
	t.Helper()
	_, last := bounds(t, store)
	for size := 256 << 10; ; {
		err := store.StoreLogs(entries(last+1, last+1, 1, size))
		if err == nil {
			last++
			continue
		}
		refused(t, err, raftstore.ErrFull)
		if size == 0 {
			return last
		}
		size /= 4
	}
}

func bounds(t *testing.T, store raft.LogStore) (first, last uint64) {
	t.Helper()
	first, err := store.FirstIndex()
	must(t, err)
	last, err = store.LastIndex()
	must(t, err)
	return first, last
}

func wantBounds(t *testing.T, store raft.LogStore, first, last uint64) {
	t.Helper()
	if gotFirst, gotLast := bounds(t, store); gotFirst != first || gotLast != last {
		t.Fatalf("the log has entries %d to %d; want %d to %d", gotFirst, gotLast, first, last)
	}
}

// appendedAt returns the address of that field, or of a stand-in if this version lacks it.
func appendedAt(log *raft.Log) *time.Time {
	if field := reflect.ValueOf(log).Elem().FieldByName("AppendedAt"); field.IsValid() {
		return field.Addr().Interface().(*time.Time)
	}
	return new(time.Time)
}

func wantEntries(t *testing.T, store raft.LogStore, logs ...*raft.Log) {
	t.Helper()
	for _, want := range logs {
		got := raft.Log{Data: []byte("stale"), Extensions: []byte("stale")}
		must(t, store.GetLog(want.Index, &got))
		if got.Index != want.Index || got.Term != want.Term || got.Type != want.Type ||
			!bytes.Equal(got.Data, want.Data) || !bytes.Equal(got.Extensions, want.Extensions) ||
			!appendedAt(&got).Equal(*appendedAt(want)) {
			t.Fatalf("got the entry %.40v; want %.40v", got, *want)
		}
	}
}

// wantNoEntry compares with ==, as hashicorp/raft does.
func wantNoEntry(t *testing.T, store raft.LogStore, index uint64) {
	t.Helper()
	if err := store.GetLog(index, new(raft.Log)); err != raft.ErrLogNotFound {
		t.Fatalf("reading entry %d gives %v; want raft.ErrLogNotFound", index, err)
	}
}

func wantNumber(t *testing.T, store raft.StableStore, key string, want uint64) {
	t.Helper()
	if got, err := store.GetUint64([]byte(key)); err != nil || got != want {
		t.Fatalf("%s is %d, %v; want %d", key, got, err, want)
	}
}

func wantValue(t *testing.T, store raft.StableStore, key, want string) {
	t.Helper()
	if got, err := store.Get([]byte(key)); err != nil || string(got) != want {
		t.Fatalf("%s is %q, %v; want %q", key, got, err, want)
	}
}

func quickConfig(id string, timeout time.Duration) *raft.Config {
	config := raft.DefaultConfig()
	config.LocalID = raft.ServerID(id)
	config.HeartbeatTimeout, config.ElectionTimeout = timeout, timeout
	config.LeaderLeaseTimeout, config.CommitTimeout = timeout, 5*time.Millisecond
	config.LogOutput = io.Discard
	return config
}
