// The errors of the package.

package raftstore

import (
	"errors"
	"fmt"
)

// Test for these errors with errors.Is. The message of the returned error names the cause.
var (
	// ErrFull means that the pool has no room for more entries, and may not grow.
	ErrFull = errors.New("the pool is full")
	// ErrDiskFull means that the file system has no room to create or grow the pool.
	ErrDiskFull = errors.New("the disk is full")
	// ErrTooLarge means that an entry, a key or a value exceeds its limit.
	ErrTooLarge = errors.New("too large")
	// ErrInvalid means that an argument or an option is refused.
	ErrInvalid = errors.New("invalid argument")
	// ErrLocked means that the pool or the group is open already.
	ErrLocked = errors.New("open already")
	// ErrWrongMember means that the pool was first opened with another Options.Member.
	ErrWrongMember = errors.New("the pool belongs to another member")
	// ErrCopied means that the pool was made by a copy, a restore or a salvage, or from one file of
	// a mirrored pool.
	ErrCopied = errors.New("the pool is a copy")
	// ErrNotAPool means that the file has another format, such as that of BoltDB.
	ErrNotAPool = errors.New("not a pool")
	// ErrCorrupt means that durable data is corrupt or missing.
	ErrCorrupt = errors.New("the pool is corrupt")
	// ErrUnsupportedVersion means that a later version has written the pool or the entry.
	ErrUnsupportedVersion = errors.New("unsupported version")
	// ErrIO means that the device has failed. A write may or may not have survived, and the pool
	// must be opened again.
	ErrIO = errors.New("input/output error")
	// ErrClosed means that the store or its pool has been closed.
	ErrClosed = errors.New("the store is closed")
	// ErrInUse means that Import has found entries or values in its destination.
	ErrInUse = errors.New("the store is in use")
	// ErrImported means that an earlier Import into this store has succeeded.
	ErrImported = errors.New("the store has been imported already")
	// ErrImportUnfinished means that an Import has failed or was interrupted, and must be repeated.
	ErrImportUnfinished = errors.New("an import is unfinished")
	// ErrKeyNotFound means that a key has no value. hashicorp/raft recognises it by this text.
	ErrKeyNotFound = errors.New("not found")
)

// kindError is an error with its own message, which errors.Is matches with its kind. The kind is
// nil for those errors of the C library that this package has no variable for.
type kindError struct {
	kind    error
	message string
}

func (e *kindError) Error() string { return "cinnabar: " + e.message }
func (e *kindError) Unwrap() error { return e.kind }

func errorOf(kind error, format string, arguments ...any) error {
	return &kindError{kind, fmt.Sprintf(format, arguments...)}
}
