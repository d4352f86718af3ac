// This file has all calls of the C library.
//
// The library keeps the message of an error for each thread, and a goroutine can change its thread
// between two calls. Each wrapper therefore copies the message before it returns to Go.

package raftstore

/*
#cgo pkg-config: cinnabar-c
#include <cinnabar_raft.h>
#include <stdlib.h>
#include <string.h>

#if CNB_ABI_VERSION < 16
#error "this package needs a newer libcinnabar"
#endif

typedef struct { int32_t code; char* message; } status;

static status status_of(int32_t code) {
    return (status){code, code < 0 ? strdup(cnb_error_message()) : NULL};
}

// A handle is a number and not an address, so Go must not hold it in a pointer.
typedef struct { status status; uintptr_t raft; } open_result;

static open_result open_pool(const char* path, cnb_raft_options options,
                             cnb_create_options create, cnb_open_options open) {
    create.size = sizeof create;
    open.size = sizeof open;
    options.size = sizeof options;
    options.create = &create;
    options.open = &open;
    cnb_raft* raft = NULL;
    const status opened = status_of(cnb_raft_open(path, &options, &raft));
    return (open_result){opened, (uintptr_t)raft};
}

static status close_pool(uintptr_t raft) { return status_of(cnb_close((void*)raft)); }

// Go may not pass memory that contains pointers. The keys and the data of a batch are therefore
// concatenated in one buffer, and a change has only their lengths.
typedef struct {
    uint32_t kind, entry_type;
    uint64_t index, term;
    size_t key_length, data_length;
} packed_change;

static status write_batch(uintptr_t raft, uint64_t group, const packed_change* packed,
                          size_t count, const char* bytes) {
    cnb_raft_change* changes = malloc(count * sizeof *changes);
    if (changes == NULL) return (status){CNB_E_NO_MEMORY, NULL};
    for (size_t i = 0; i < count; ++i) {
        const packed_change one = packed[i];
        changes[i] = (cnb_raft_change){one.kind, one.entry_type, group, one.index, one.term,
                                       {bytes, one.key_length},
                                       {bytes + one.key_length, one.data_length}};
        bytes += one.key_length + one.data_length;
    }
    const status written = status_of(cnb_raft_write((cnb_raft*)raft, changes, count));
    free(changes);
    return written;
}

typedef struct { status status; cnb_raft_group group; } group_result;

static group_result read_group(uintptr_t raft, uint64_t group) {
    group_result result = {0};
    result.status = status_of(cnb_raft_get_group((cnb_raft*)raft, group, &result.group));
    return result;
}

typedef struct { status status; cnb_raft_group* groups; size_t count; } groups_result;

static groups_result read_groups(uintptr_t raft) {
    groups_result result = {0};
    result.status = status_of(cnb_raft_groups((cnb_raft*)raft, &result.groups, &result.count));
    return result;
}

typedef struct { status status; cnb_raft_entry* entry; } entry_result;

static entry_result read_entry(uintptr_t raft, uint64_t group, uint64_t index) {
    entry_result result = {0};
    result.status = status_of(
        cnb_raft_entries((cnb_raft*)raft, group, index, index + 1, 0, &result.entry, NULL));
    return result;
}

typedef struct { status status; char* value; size_t length; } value_result;

static value_result read_value(uintptr_t raft, uint64_t group, _GoString_ key) {
    value_result result = {0};
    result.status = status_of(cnb_raft_get((cnb_raft*)raft, group, _GoStringPtr(key),
                                           _GoStringLen(key), &result.value, &result.length));
    return result;
}

static value_result read_metrics(uintptr_t raft) {
    value_result result = {0};
    result.status = status_of(cnb_raft_metrics((cnb_raft*)raft, &result.value));
    return result;
}
*/
import "C"

import (
	"io/fs"
	"math"
	"sync"
	"unsafe"

	"github.com/hashicorp/raft"
)

var errorKinds = map[C.int32_t]error{
	C.CNB_E_CLOSED:              ErrClosed,
	C.CNB_E_COPIED:              ErrCopied,
	C.CNB_E_CORRUPT:             ErrCorrupt,
	C.CNB_E_DISK_FULL:           ErrDiskFull,
	C.CNB_E_FAILED:              ErrIO,
	C.CNB_E_FULL:                ErrFull,
	C.CNB_E_GAP:                 ErrCorrupt,
	C.CNB_E_INVALID_ARGUMENT:    ErrInvalid,
	C.CNB_E_IO:                  ErrIO,
	C.CNB_E_LOCKED:              ErrLocked,
	C.CNB_E_NOT_A_POOL:          ErrNotAPool,
	C.CNB_E_NOT_FOUND:           fs.ErrNotExist,
	C.CNB_E_PERMISSION:          fs.ErrPermission,
	C.CNB_E_RECORD_TOO_LARGE:    ErrTooLarge,
	C.CNB_E_TRUNCATED:           ErrCorrupt,
	C.CNB_E_UNSUPPORTED_VERSION: ErrUnsupportedVersion,
	C.CNB_E_WRONG_LAYOUT:        ErrNotAPool,
	C.CNB_E_WRONG_MEMBER:        ErrWrongMember,
}

// takeError converts a status, and frees its message.
func takeError(status C.status) error {
	if status.code >= 0 {
		return nil
	}
	if status.message == nil {
		return &kindError{errorKinds[status.code], C.GoString(C.cnb_error_name(status.code))}
	}
	defer C.free(unsafe.Pointer(status.message))
	return &kindError{errorKinds[status.code], C.GoString(status.message)}
}

// handle names an open pool. The library refuses a handle that has been closed.
type handle C.uintptr_t

func openHandle(path string, options Options) (handle, error) {
	cPath, cMember := C.CString(path), C.CString(options.Member)
	defer C.free(unsafe.Pointer(cPath))
	defer C.free(unsafe.Pointer(cMember))
	create := C.cnb_create_options{
		pool_bytes:     C.uint64_t(options.PoolBytes),
		segment_bytes:  C.uint64_t(options.SegmentBytes),
		max_pool_bytes: C.uint64_t(options.MaxPoolBytes),
	}
	var open C.cnb_open_options
	if options.EmulatePersistentMemory {
		open.emulate = C.CNB_EMULATE_CACHE_LINE
	}
	stated := C.cnb_raft_options{member: cMember}
	if options.AcceptCopy {
		stated.accept_copy = 1
	}
	if options.MustExist {
		stated.must_exist = 1
	}
	result := C.open_pool(cPath, stated, create, open)
	return handle(result.raft), takeError(result.status)
}

func (h handle) close() error {
	return takeError(C.close_pool(C.uintptr_t(h)))
}

// groupState describes a group. Without entries, last is first - 1.
type groupState struct {
	first, last uint64
	exists      bool
}

func (g groupState) hasEntries() bool { return g.first <= g.last }

func (h handle) state(group uint64) (groupState, error) {
	result := C.read_group(C.uintptr_t(h), C.uint64_t(group))
	found := result.group
	state := groupState{uint64(found.first_index), uint64(found.last_index), found.live_bytes != 0}
	return state, takeError(result.status)
}

func (h handle) groups() ([]uint64, error) {
	result := C.read_groups(C.uintptr_t(h))
	if err := takeError(result.status); err != nil {
		return nil, err
	}
	defer C.free(unsafe.Pointer(result.groups))
	numbers := make([]uint64, result.count)
	for i, found := range unsafe.Slice(result.groups, result.count) {
		numbers[i] = uint64(found.group)
	}
	return numbers, nil
}

// entry returns raft.ErrLogNotFound itself, because hashicorp/raft compares it with ==.
func (h handle) entry(group, index uint64, log *raft.Log) error {
	if index == math.MaxUint64 { // The end of the range would overflow.
		return raft.ErrLogNotFound
	}
	result := C.read_entry(C.uintptr_t(h), C.uint64_t(group), C.uint64_t(index))
	if err := takeError(result.status); err != nil {
		if code := result.status.code; code == C.CNB_E_BELOW_LOW_WATER ||
			code == C.CNB_E_NEVER_APPENDED {
			return raft.ErrLogNotFound
		}
		return err
	}
	found := result.entry
	defer C.free(unsafe.Pointer(found))
	*log = raft.Log{Index: index, Term: uint64(found.term), Type: raft.LogType(found._type)}
	return decodePayload(C.GoBytes(found.data.data, C.int(found.data.length)), group, log)
}

func (h handle) value(group uint64, key string) ([]byte, error) {
	result := C.read_value(C.uintptr_t(h), C.uint64_t(group), key)
	if err := takeError(result.status); err != nil {
		if result.status.code == C.CNB_E_NOT_FOUND {
			return nil, ErrKeyNotFound
		}
		return nil, err
	}
	defer C.free(unsafe.Pointer(result.value))
	return C.GoBytes(unsafe.Pointer(result.value), C.int(result.length)), nil
}

func (h handle) metricsText() (string, error) {
	result := C.read_metrics(C.uintptr_t(h))
	if err := takeError(result.status); err != nil {
		return "", err
	}
	defer C.free(unsafe.Pointer(result.value))
	return C.GoString(result.value), nil
}

// batch collects changes of one group, which are written atomically.
type batch struct {
	changes []C.packed_change
	bytes   []byte
}

// largeBuffers has the buffers that are too large for each of many groups to keep one.
var largeBuffers sync.Pool

const keptBytesMax = 64 << 10

// reserve prepares an empty buffer for so many bytes.
func (b *batch) reserve(bytes int) {
	if bytes <= keptBytesMax || len(b.bytes) != 0 {
		return
	}
	if buffer, found := largeBuffers.Get().(*[]byte); found && cap(*buffer) >= bytes {
		b.bytes = *buffer
	} else {
		b.bytes = make([]byte, 0, bytes+bytes/8)
	}
}

// clear empties the batch. It keeps its buffer for the next use, unless that is large.
func (b *batch) clear() *batch {
	if cap(b.bytes) > keptBytesMax {
		buffer := b.bytes[:0]
		largeBuffers.Put(&buffer)
		*b = batch{}
	}
	b.changes, b.bytes = b.changes[:0], b.bytes[:0]
	return b
}

func (b *batch) add(change C.packed_change) *batch {
	b.changes = append(b.changes, change)
	return b
}

func (b *batch) append(log *raft.Log) *batch {
	before := len(b.bytes)
	b.bytes = appendPayload(b.bytes, log)
	return b.add(C.packed_change{
		kind:        C.CNB_RAFT_APPEND,
		entry_type:  C.uint32_t(log.Type),
		index:       C.uint64_t(log.Index),
		term:        C.uint64_t(log.Term),
		data_length: C.size_t(len(b.bytes) - before),
	})
}

func (b *batch) put(key string, value []byte) *batch {
	b.bytes = append(append(b.bytes, key...), value...)
	return b.add(C.packed_change{
		kind:        C.CNB_RAFT_PUT,
		key_length:  C.size_t(len(key)),
		data_length: C.size_t(len(value)),
	})
}

func (b *batch) truncateFrom(index uint64) *batch {
	return b.add(C.packed_change{kind: C.CNB_RAFT_TRUNCATE_FROM, index: C.uint64_t(index)})
}

func (b *batch) compactTo(index uint64) *batch {
	return b.add(C.packed_change{kind: C.CNB_RAFT_COMPACT_TO, index: C.uint64_t(index)})
}

// restartAt discards all entries, so that the next one has this index. hashicorp/raft keeps the
// term of a snapshot in its SnapshotStore, so the pool gets a term of 0.
func (b *batch) restartAt(index uint64) *batch {
	return b.add(C.packed_change{kind: C.CNB_RAFT_RESET, index: C.uint64_t(index - 1)})
}

func (b *batch) removeGroup() *batch {
	return b.add(C.packed_change{kind: C.CNB_RAFT_REMOVE_GROUP})
}

// write makes a batch durable, which must have at least one change.
func (h handle) write(group uint64, b *batch) error {
	var bytes *C.char
	if len(b.bytes) != 0 {
		bytes = (*C.char)(unsafe.Pointer(&b.bytes[0]))
	}
	changes, count := &b.changes[0], C.size_t(len(b.changes))
	return takeError(C.write_batch(C.uintptr_t(h), C.uint64_t(group), changes, count, bytes))
}
