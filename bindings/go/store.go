// The interfaces of hashicorp/raft on one group of a pool.

package raftstore

import (
	"encoding/binary"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// Store is the raft.LogStore and raft.StableStore of one Raft group.
//
// It does not implement raft.MonotonicLogStore. For such a store hashicorp/raft deletes the whole
// log when it installs a snapshot, including later entries that the member has acknowledged.
// StoreLogs handles the gap after a snapshot instead, in the same way for every version.
type Store struct {
	pool         *Pool
	group        uint64
	ownsPool     bool
	isClosed     atomic.Bool
	isImporting  atomic.Bool
	recent       recentEntries
	stagedCommit atomic.Uint64

	// A write reads the bounds of the log and then changes them, so writes exclude each other.
	// Reads do not wait for them.
	writing sync.Mutex
	batch   batch
	deleted deletedSuffix
}

// deletedSuffix is the end of the log that DeleteRange has removed, until entries are stored again.
//
// If hashicorp/raft deletes a suffix and then fails to store its replacement, it goes on with the
// old last index. No snapshot covers that gap, so a reset would discard committed entries.
type deletedSuffix struct {
	// The deletion of a whole log may be a compaction. Then first is 0, until a failed attempt to
	// replace the entries shows that it was none.
	first, last uint64
}

func (d *deletedSuffix) extendTo(last uint64) {
	if last > d.last {
		d.last = last
	}
}

func (d *deletedSuffix) leavesGapBefore(index uint64) bool {
	return d.first != 0 && d.first < index && index <= d.last+1
}

var (
	_ raft.LogStore    = (*Store)(nil)
	_ raft.StableStore = (*Store)(nil)
)

// NewStore is Open with the default options.
func NewStore(path string) (*Store, error) {
	return Open(path, Options{})
}

// Open opens or creates the pool at path, and returns the store of its group 0. Closing that store
// closes the pool.
func Open(path string, options Options) (*Store, error) {
	pool, err := OpenPool(path, options)
	if err != nil {
		return nil, err
	}
	store, err := pool.OpenGroup(0)
	if err != nil {
		pool.Close()
		return nil, err
	}
	store.ownsPool = true
	return store, nil
}

// Close closes the store. Shut its raft.Raft down first. A second Close does nothing.
func (s *Store) Close() error {
	s.writing.Lock()
	defer s.writing.Unlock()
	if s.isClosed.Swap(true) {
		return nil
	}
	s.pool.unlockGroup(s.group)
	if s.ownsPool {
		return s.pool.Close()
	}
	return nil
}

// MetricsText returns the metrics of the store's pool in Prometheus's text format.
func (s *Store) MetricsText() (string, error) {
	if err := s.checkOpen(); err != nil {
		return "", err
	}
	return s.pool.MetricsText()
}

func (s *Store) checkOpen() error {
	if s.isClosed.Load() || s.pool.isClosed.Load() {
		return errorOf(ErrClosed, "the store of Raft group %d is closed", s.group)
	}
	return nil
}

func (s *Store) checkUsable() error {
	if s.isImporting.Load() {
		return errorOf(ErrImportUnfinished,
			"the import into Raft group %d has not finished: call Import again", s.group)
	}
	return s.checkOpen()
}

func (s *Store) state() (groupState, error) {
	if err := s.checkUsable(); err != nil {
		return groupState{}, err
	}
	return s.pool.handle.state(s.group)
}

func (s *Store) write(changes *batch) error {
	defer changes.clear()
	return s.pool.handle.write(s.group, changes)
}

// FirstIndex returns the index of the first entry, or 0 if there is none.
func (s *Store) FirstIndex() (uint64, error) {
	state, err := s.state()
	if err != nil || !state.hasEntries() {
		return 0, err
	}
	return state.first, nil
}

// LastIndex returns the index of the last entry, or 0 if there is none.
func (s *Store) LastIndex() (uint64, error) {
	state, err := s.state()
	if err != nil || !state.hasEntries() {
		return 0, err
	}
	return state.last, nil
}

// GetLog reads an entry into log. It returns raft.ErrLogNotFound if there is none at that index.
func (s *Store) GetLog(index uint64, log *raft.Log) error {
	if err := s.checkUsable(); err != nil {
		return err
	}
	if entry, found := s.recent.find(index); found {
		*log = raft.Log{Index: index, Term: entry.term, Type: entry.entryType}
		return decodePayload(entry.payload, s.group, log)
	}
	return s.pool.handle.entry(s.group, index, log)
}

// StoreLog is StoreLogs for one entry.
func (s *Store) StoreLog(log *raft.Log) error {
	return s.StoreLogs([]*raft.Log{log})
}

// StoreLogs stores entries with consecutive indexes, atomically.
//
// hashicorp/raft leaves a gap before them when it has installed or restored a snapshot. The earlier
// entries are then discarded, since the snapshot covers them. Existing entries are overwritten only
// if no older one would remain after the new ones.
func (s *Store) StoreLogs(logs []*raft.Log) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	commit := s.stagedCommit.Swap(0)
	state, err := s.state()
	if err != nil || len(logs) == 0 {
		return err
	}
	if err := s.checkIndexes(logs, state); err != nil {
		return err
	}
	first := logs[0].Index
	if first != state.last+1 {
		s.recent.forget()
	}
	if first < state.first || first > state.last+1 {
		s.batch.restartAt(first)
	}
	err = s.writeWith(logs, commit)
	if errors.Is(err, ErrFull) && first > state.last+1 && state.hasEntries() {
		// A large batch may not fit beside the entries that it discards.
		if err = s.write(s.batch.restartAt(first)); err == nil {
			err = s.writeWith(logs, commit)
		}
	}
	if err == nil {
		s.deleted = deletedSuffix{}
		s.recent.add(logs)
	} else if first <= s.deleted.last && s.deleted.first == 0 {
		s.deleted.first = first
	}
	return err
}

// writeWith adds the entries and the commit index to the batch, and writes it.
func (s *Store) writeWith(logs []*raft.Log, commit uint64) error {
	bytes := 0
	for _, log := range logs {
		bytes += 1 + timeBytes + lengthBytes + len(log.Extensions) + len(log.Data)
	}
	s.batch.reserve(bytes)
	for _, log := range logs {
		s.batch.append(log)
	}
	s.batch.putCommitIndex(commit, logs[len(logs)-1].Index)
	return s.write(&s.batch)
}

func (s *Store) checkIndexes(logs []*raft.Log, state groupState) error {
	for i, log := range logs {
		if log == nil || log.Index == 0 {
			return errorOf(ErrInvalid, "an entry of Raft group %d is nil or has the index 0", s.group)
		}
		if i > 0 && log.Index != logs[i-1].Index+1 {
			return errorOf(ErrInvalid, "entry %d of Raft group %d follows entry %d in its batch",
				log.Index, s.group, logs[i-1].Index)
		}
	}
	first, last := logs[0].Index, logs[len(logs)-1].Index
	if state.hasEntries() && last < state.last {
		return errorOf(ErrInvalid, "entries %d to %d of Raft group %d end before its last entry, %d: "+
			"delete that suffix first", first, last, s.group, state.last)
	}
	if s.deleted.leavesGapBefore(first) {
		return errorOf(ErrInvalid, "entry %d of Raft group %d would follow entries that were deleted "+
			"after index %d: restart this member", first, s.group, s.deleted.first-1)
	}
	return nil
}

// DeleteRange deletes the entries from min to max, inclusive. The range may reach beyond the log on
// either side, but must not leave entries on both sides. An empty range deletes nothing.
func (s *Store) DeleteRange(min, max uint64) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	state, err := s.state()
	switch {
	case err != nil:
		return err
	case min > max || !state.hasEntries() || max < state.first || min > state.last:
		return nil
	case min <= state.first:
		if max >= state.last {
			max = state.last
			s.deleted.first = 0
			s.deleted.extendTo(state.last)
		}
		s.recent.forget()
		return s.write(s.batch.compactTo(max))
	case max >= state.last:
		s.deleted.first = min
		s.deleted.extendTo(state.last)
		s.recent.forget()
		return s.write(s.batch.truncateFrom(min))
	}
	return errorOf(ErrInvalid, "deleting entries %d to %d would leave a gap in Raft group %d, "+
		"which has entries %d to %d", min, max, s.group, state.first, state.last)
}

// Set stores a value.
func (s *Store) Set(key, value []byte) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	if err := s.checkUsable(); err != nil {
		return err
	}
	if err := checkKey(string(key)); err != nil {
		return err
	}
	return s.write(s.batch.put(string(key), value))
}

// Get returns a value, or ErrKeyNotFound.
func (s *Store) Get(key []byte) ([]byte, error) {
	if err := s.checkUsable(); err != nil {
		return nil, err
	}
	return s.pool.handle.value(s.group, string(key))
}

// SetUint64 stores a number as a value of 8 bytes, big-endian, as raft-boltdb does.
func (s *Store) SetUint64(key []byte, value uint64) error {
	return s.Set(key, binary.BigEndian.AppendUint64(nil, value))
}

// GetUint64 returns a number, or 0 and ErrKeyNotFound.
func (s *Store) GetUint64(key []byte) (uint64, error) {
	value, err := s.Get(key)
	if err != nil {
		return 0, err
	}
	if len(value) != 8 {
		return 0, errorOf(ErrInvalid, "the value of %q in Raft group %d has %d bytes, and is no number",
			key, s.group, len(value))
	}
	return binary.BigEndian.Uint64(value), nil
}
