// An import takes many batches, because a log can be larger than memory. The first batch sets
// importKey to importBegun, and the last sets it to importDone. In between, the store refuses
// every call but Import, also after a restart, so hashicorp/raft never starts on half of a log.

package raftstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"reflect"

	"github.com/hashicorp/raft"
)

const (
	importKey   = "cinnabar/import"
	importBegun = "begun"
	importDone  = "done"

	importBatchBytes   = 1 << 20
	importBatchEntries = 4096
)

func checkKey(key string) error {
	if key == importKey {
		return errorOf(ErrInvalid, "the key %q is reserved", key)
	}
	return nil
}

// Import copies the entries, the term and the vote of another store, which it only reads. No
// raft.Raft may be running on either store. A raft.StableStore cannot list its keys, so ownKeys
// names those that the program has stored itself.
//
// The destination must be new: Import returns ErrImported after an earlier success, and ErrInUse
// after any other write. After a crash or another error, call Import again. Until it succeeds, the
// other methods may return ErrImportUnfinished.
//
// If the source has a gap, which a snapshot leaves, only the entries after it are copied.
func (s *Store) Import(logs raft.LogStore, stable raft.StableStore, ownKeys ...string) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	defer s.batch.clear()
	if err := s.checkImportable(); err != nil {
		return err
	}
	source, err := readSummary(logs, stable, ownKeys)
	if err != nil {
		return err
	}
	first, err := firstAfterGap(logs, source.last)
	if err != nil {
		return err
	}

	s.batch.removeGroup().put(importKey, []byte(importBegun)).restartAt(first)
	if err := s.write(&s.batch); err != nil {
		return err
	}
	s.isImporting.Store(true)
	if err := s.copyEntries(logs, first, source.last); err != nil {
		return err
	}
	if again, err := readSummary(logs, stable, ownKeys); err != nil {
		return err
	} else if !reflect.DeepEqual(again, source) {
		return errorOf(ErrInvalid, "the source has changed during the import: stop its member first")
	}
	for key, value := range source.values {
		s.batch.put(key, value)
	}
	if err := s.write(s.batch.put(importKey, []byte(importDone))); err != nil {
		return err
	}
	s.isImporting.Store(false)
	return nil
}

func (s *Store) checkImportable() error {
	if err := s.checkOpen(); err != nil || s.isImporting.Load() {
		return err
	}
	if state, err := s.state(); err != nil || !state.exists {
		return err
	}
	switch _, err := s.Get([]byte(importKey)); err {
	case nil:
		return errorOf(ErrImported, "Raft group %d has been imported already", s.group)
	case ErrKeyNotFound:
		return errorOf(ErrInUse, "Raft group %d is in use: import into a new pool or group", s.group)
	default:
		return err
	}
}

// copyEntries leaves the last entries in the batch.
func (s *Store) copyEntries(logs raft.LogStore, first, last uint64) error {
	for index := first; index <= last; index++ {
		var log raft.Log
		if err := logs.GetLog(index, &log); err != nil {
			return sourceError(fmt.Sprint("entry ", index), err)
		}
		if log.Index != index {
			return errorOf(ErrCorrupt, "the source returns entry %d for index %d", log.Index, index)
		}
		s.batch.append(&log)
		if len(s.batch.bytes) >= importBatchBytes || len(s.batch.changes) >= importBatchEntries {
			if err := s.write(&s.batch); err != nil {
				return err
			}
		}
	}
	return nil
}

// sourceSummary has the part of a source that changes when its member runs.
type sourceSummary struct {
	last   uint64
	values map[string][]byte
}

func readSummary(logs raft.LogStore, stable raft.StableStore,
	ownKeys []string) (sourceSummary, error) {
	last, err := logs.LastIndex()
	if err != nil {
		return sourceSummary{}, sourceError("the last index", err)
	}
	values := map[string][]byte{}
	for _, key := range append([]string{"LastVoteCand"}, ownKeys...) {
		if err := checkKey(key); err != nil {
			return sourceSummary{}, err
		}
		if value, err := stable.Get([]byte(key)); err != nil && !isMissingKey(err) {
			return sourceSummary{}, sourceError(key, err)
		} else if err == nil && value != nil {
			values[key] = value
		}
	}
	// Each store has its own encoding of numbers, so these are not copied as bytes.
	for _, key := range []string{"CurrentTerm", "LastVoteTerm"} {
		if number, err := stable.GetUint64([]byte(key)); err != nil && !isMissingKey(err) {
			return sourceSummary{}, sourceError(key, err)
		} else if err == nil {
			values[key] = binary.BigEndian.AppendUint64(nil, number)
		}
	}
	return sourceSummary{last, values}, nil
}

// firstAfterGap returns the index from which the source has every entry up to last. It searches
// backwards, because a gap can span billions of indexes.
func firstAfterGap(logs raft.LogStore, last uint64) (uint64, error) {
	for index := last; index > 0; index-- {
		err := logs.GetLog(index, new(raft.Log))
		if errors.Is(err, raft.ErrLogNotFound) && index != last {
			return index + 1, nil
		} else if err != nil {
			return 0, sourceError(fmt.Sprint("entry ", index), err)
		}
	}
	return 1, nil
}

// isMissingKey applies the test of hashicorp/raft, which compares the text.
func isMissingKey(err error) bool {
	return err.Error() == ErrKeyNotFound.Error()
}

func sourceError(what string, err error) error {
	return fmt.Errorf("cinnabar: cannot import %s: %w", what, err)
}
