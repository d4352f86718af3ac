// Package raftstore keeps the log, the term and the vote of hashicorp/raft in a cinnabar pool.
//
// NewStore takes the place of raftboltdb.NewBoltStore, and Store.Import copies an existing store.
// With OpenPool, several Raft groups share one pool and its syncs. All methods may be called from
// any goroutine, and every change is durable when its method returns.
package raftstore

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"
)

const defaultMaxPoolBytes = 64 << 30

// Options configure a pool. The zero value has the defaults. The sizes apply when it is created.
type Options struct {
	// Member is the name of this member, usually its raft.ServerID. The first open stores it, and
	// an open with another name fails with ErrWrongMember. An empty name is not compared.
	Member string
	// PoolBytes is the initial size of the file. The default is 64 MiB.
	PoolBytes uint64
	// MaxPoolBytes is the size up to which the file grows. The default is 64 GiB. The entries that
	// have not been compacted may take about half of it.
	MaxPoolBytes uint64
	// SegmentBytes is the unit in which space is freed, a power of two. The default is 1 MiB. A pool
	// needs at least 16 segments.
	SegmentBytes uint64
	// AcceptCopy opens a pool that is otherwise refused with ErrCopied. That is safe only if the
	// original has not been written since the copy was made.
	AcceptCopy bool
	// MustExist makes the open fail with fs.ErrNotExist instead of starting an empty log. Set it for
	// every start but the member's first, so that a missing mount does not make it forget its vote.
	MustExist bool
	// EmulatePersistentMemory treats the file as persistent memory, for tests and benchmarks.
	// Nothing survives a power failure then.
	EmulatePersistentMemory bool
}

// Pool is a file that holds the stores of any number of Raft groups.
type Pool struct {
	handle   handle
	isClosed atomic.Bool

	mutex      sync.Mutex
	openGroups map[uint64]bool
}

// OpenPool opens the pool at path, and creates it if it is missing. Its directory must exist.
func OpenPool(path string, options Options) (*Pool, error) {
	if strings.ContainsRune(path+options.Member, 0) {
		return nil, errorOf(ErrInvalid, "the path or the name of the member contains a zero byte")
	}
	if options.MaxPoolBytes == 0 && options.PoolBytes < defaultMaxPoolBytes {
		options.MaxPoolBytes = defaultMaxPoolBytes
	}
	handle, err := openHandle(path, options)
	if err != nil {
		return nil, err
	}
	return &Pool{handle: handle, openGroups: map[uint64]bool{}}, nil
}

// OpenGroup returns the store of a group, which is empty if the group is new. A group has one
// store at a time: a second one is refused with ErrLocked until the first is closed.
func (p *Pool) OpenGroup(group uint64) (*Store, error) {
	if err := p.lockGroup(group); err != nil {
		return nil, err
	}
	progress, err := p.handle.value(group, importKey)
	if err != nil && err != ErrKeyNotFound {
		p.unlockGroup(group)
		return nil, err
	}
	store := &Store{pool: p, group: group}
	store.isImporting.Store(string(progress) == importBegun)
	return store, nil
}

// Groups returns the groups that have been written and not removed, in ascending order.
func (p *Pool) Groups() ([]uint64, error) {
	return p.handle.groups()
}

// MetricsText returns the pool's metrics in Prometheus's text format.
func (p *Pool) MetricsText() (string, error) {
	return p.handle.metricsText()
}

// RemoveGroup discards the entries and the values of a group, whose store must not be open.
func (p *Pool) RemoveGroup(group uint64) error {
	if err := p.lockGroup(group); err != nil {
		return err
	}
	defer p.unlockGroup(group)
	return p.handle.write(group, new(batch).removeGroup())
}

// Close waits for the running calls, and closes the pool with all of its stores. A second Close
// does nothing.
func (p *Pool) Close() error {
	p.isClosed.Store(true)
	if err := p.handle.close(); !errors.Is(err, ErrClosed) {
		return err
	}
	return nil
}

func (p *Pool) lockGroup(group uint64) error {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if p.openGroups[group] {
		return errorOf(ErrLocked, "the store of Raft group %d is open: close it first", group)
	}
	p.openGroups[group] = true
	return nil
}

func (p *Pool) unlockGroup(group uint64) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	delete(p.openGroups, group)
}
