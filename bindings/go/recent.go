// hashicorp/raft reads each entry back several times soon after storing it, to send and to apply
// it. Copies of the last few entries save those calls of the C library.

package raftstore

import (
	"sync"

	"github.com/hashicorp/raft"
)

// These limits keep the copies small, since a pool may have thousands of groups.
const (
	recentEntriesMax    = 8
	recentEntryBytesMax = 2 << 10
)

type recentEntry struct {
	index, term uint64 // The index of an empty slot is 0.
	entryType   raft.LogType
	payload     []byte
}

// recentEntries has only entries that are durable and still in the log: the store adds them after
// their write, and calls forget before any write that discards entries.
type recentEntries struct {
	mutex sync.Mutex
	slots [recentEntriesMax]recentEntry
}

func (r *recentEntries) add(logs []*raft.Log) {
	if len(logs) > recentEntriesMax {
		logs = logs[len(logs)-recentEntriesMax:]
	}
	r.mutex.Lock()
	defer r.mutex.Unlock()
	for _, log := range logs {
		if len(log.Data)+len(log.Extensions) <= recentEntryBytesMax {
			slot := &r.slots[log.Index%recentEntriesMax]
			*slot = recentEntry{log.Index, log.Term, log.Type, appendPayload(slot.payload[:0], log)}
		}
	}
}

func (r *recentEntries) forget() {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	for i := range r.slots {
		r.slots[i].index = 0
	}
}

// find returns a copy, which the caller may keep and change.
func (r *recentEntries) find(index uint64) (entry recentEntry, found bool) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	entry = r.slots[index%recentEntriesMax]
	if index == 0 || entry.index != index {
		return recentEntry{}, false
	}
	entry.payload = append([]byte(nil), entry.payload...)
	return entry, true
}
