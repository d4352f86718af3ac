// raft.CommitTrackingLogStore, which newer versions of hashicorp/raft use if
// Config.RestoreCommittedLogs is set.

package raftstore

import (
	"encoding/binary"
	"errors"
)

const commitIndexKey = "cinnabar/commit-index"

// StageCommitIndex names a commit index for the next call of StoreLogs, which stores it atomically
// with its entries. If that call fails, the index is dropped. It writes nothing itself.
func (s *Store) StageCommitIndex(index uint64) error {
	s.stagedCommit.Store(index)
	return s.checkUsable()
}

// GetCommitIndex returns the last commit index that was stored, but at most LastIndex. It returns 0
// if there is none.
func (s *Store) GetCommitIndex() (uint64, error) {
	index, err := s.GetUint64([]byte(commitIndexKey))
	if errors.Is(err, ErrKeyNotFound) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	if last, err := s.LastIndex(); err != nil || last < index {
		return last, err
	}
	return index, nil
}

// putCommitIndex stores no index above the batch's last entry, because it would then vouch for
// entries that are stored later.
func (b *batch) putCommitIndex(index, last uint64) {
	if index > last {
		index = last
	}
	if index != 0 {
		b.put(commitIndexKey, binary.BigEndian.AppendUint64(nil, index))
	}
}
