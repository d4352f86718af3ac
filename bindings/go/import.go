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
	// Its value is the fingerprint of the source. Release 0.4.0 did not store it.
	sourceKey = "cinnabar/import-source"

	importBatchBytes   = 1 << 20
	importBatchEntries = 4096
)

func checkKey(key string) error {
	if key == importKey || key == sourceKey || key == commitIndexKey {
		return errorOf(ErrInvalid, "the key %q is reserved", key)
	}
	return nil
}

// Import copies the entries, the term and the vote of another store, which it only reads. No
// raft.Raft may be running on either store. A raft.StableStore cannot list its keys, so ownKeys
// names those that the program has stored itself.
//
// The destination must be new: Import returns ErrImported after an earlier success, and ErrInUse
// after any other write, or if the source now has something that was not imported. After a crash or
// another error, call Import again. Until it succeeds, the other methods may return
// ErrImportUnfinished.
//
// If the source has a gap, which a snapshot leaves, only the entries after it are copied.
func (s *Store) Import(logs raft.LogStore, stable raft.StableStore, ownKeys ...string) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	defer s.batch.clear()
	refusal := s.checkImportable()
	isImported := errors.Is(refusal, ErrImported)
	if refusal != nil && (!isImported || logs == nil || stable == nil) {
		return refusal
	}
	source, err := readSummary(logs, stable, ownKeys)
	if err != nil {
		return err
	}
	if isImported {
		if err := s.checkHasAllOf(source); err != nil {
			return err
		}
		return refusal
	}
	if err := s.checkSource(source); err != nil {
		return err
	}
	first, err := firstAfterGap(logs, source.last)
	if err != nil {
		return err
	}

	s.batch.removeGroup().put(importKey, []byte(importBegun)).restartAt(first)
	s.batch.put(sourceKey, []byte(source.fingerprint()))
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

func (s *Store) checkSource(source sourceSummary) error {
	if source.ambiguousKey != "" {
		return errorOf(ErrInvalid, "%q may be a number or 8 bytes, and the source stores numbers "+
			"in another form: leave it out, and copy it with SetUint64 or Set", source.ambiguousKey)
	}
	earlier, err := s.pool.handle.value(s.group, sourceKey)
	if err != nil && err != ErrKeyNotFound {
		return err
	}
	if err == nil && source.isEmpty() && string(earlier) != source.fingerprint() {
		return errorOf(ErrInvalid,
			"the source is empty, unlike that of the unfinished import: check its path")
	}
	return nil
}

// checkHasAllOf accepts an empty source, which a program opens once the old file is removed.
func (s *Store) checkHasAllOf(source sourceSummary) error {
	if source.isEmpty() {
		return nil
	}
	imported, err := s.Get([]byte(sourceKey))
	hasAll := string(imported) == source.fingerprint()
	if err == ErrKeyNotFound {
		hasAll, err = s.isAsNewAs(source)
	}
	for key, value := range source.values {
		if _, err := s.Get([]byte(key)); err != nil && err != ErrKeyNotFound {
			return err
		} else if err != nil && len(value) != 0 {
			hasAll = false
		}
	}
	if err != nil || hasAll {
		return err
	}
	return errorOf(ErrInUse, "the source has entries, a vote or keys that were not imported into "+
		"Raft group %d: import it into a new pool, or replace the member if it has run on both",
		s.group)
}

// isAsNewAs compares terms and logs as Raft does. Without entries, a snapshot may have the log.
func (s *Store) isAsNewAs(source sourceSummary) (bool, error) {
	term, err := s.GetUint64([]byte("CurrentTerm"))
	if err != nil && err != ErrKeyNotFound {
		return false, err
	}
	index, err := s.LastIndex()
	if hasTerm := term >= source.number("CurrentTerm"); err != nil || index == 0 || !hasTerm {
		return hasTerm, err
	}
	var last raft.Log
	err = s.GetLog(index, &last)
	return last.Term > source.lastTerm || (last.Term == source.lastTerm && index >= source.last), err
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
	last, lastTerm uint64
	values         map[string][]byte
	ambiguousKey   string
}

func (s sourceSummary) number(key string) uint64 {
	if value := s.values[key]; len(value) == 8 {
		return binary.BigEndian.Uint64(value)
	}
	return 0
}

func (s sourceSummary) fingerprint() string {
	return fmt.Sprint(s.last, s.lastTerm, s.number("CurrentTerm"), s.number("LastVoteTerm"))
}

func (s sourceSummary) isEmpty() bool {
	return s.fingerprint() == sourceSummary{}.fingerprint()
}

func readSummary(logs raft.LogStore, stable raft.StableStore,
	ownKeys []string) (sourceSummary, error) {
	index, err := logs.LastIndex()
	var last raft.Log
	if err == nil && index != 0 {
		err = logs.GetLog(index, &last)
	}
	if err != nil {
		return sourceSummary{}, sourceError("the last entry", err)
	}
	summary := sourceSummary{last: index, lastTerm: last.Term, values: map[string][]byte{}}
	for _, key := range append([]string{"CurrentTerm", "LastVoteTerm", "LastVoteCand"}, ownKeys...) {
		if err := checkKey(key); err != nil {
			return sourceSummary{}, err
		}
		if err := summary.readValue(stable, key); err != nil && !isMissingKey(err) {
			return sourceSummary{}, sourceError(key, err)
		}
	}
	return summary, nil
}

// Each store has its own encoding of numbers, and some keep them apart from the other values.
func (s *sourceSummary) readValue(stable raft.StableStore, key string) error {
	isTerm := key == "CurrentTerm" || key == "LastVoteTerm"
	if !isTerm {
		if value, err := stable.Get([]byte(key)); err != nil && !isMissingKey(err) {
			return err
		} else if err == nil && value != nil {
			s.values[key] = value
		}
	}
	value, hasBytes := s.values[key]
	if key == "LastVoteCand" || (hasBytes && len(value) != 8) {
		return nil
	}
	number, err := stable.GetUint64([]byte(key))
	if !hasBytes {
		if err == nil && (isTerm || number != 0) {
			s.values[key] = binary.BigEndian.AppendUint64(nil, number)
		}
		return err
	}
	if err == nil && number != 0 && number != s.number(key) {
		s.ambiguousKey = key
	}
	return nil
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
