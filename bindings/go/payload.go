// The pool stores the index, the term and the type of an entry itself. The other fields of a
// raft.Log are the entry's payload. This is a stored format, and its integers are little-endian:
//
//	1 byte         flags; a reader refuses an entry with a flag that it does not know
//	8 + 4 bytes    with flag 1: AppendedAt, as signed seconds since 1970 and nanoseconds
//	4 + n bytes    with flag 2: the length of Extensions, and its bytes
//	the rest       Data

package raftstore

import (
	"encoding/binary"
	"reflect"
	"time"

	"github.com/hashicorp/raft"
)

const (
	flagAppendedAt = 1
	flagExtensions = 2

	timeBytes   = 12
	lengthBytes = 4
)

// Go cannot compile code for the version of a dependency, so the field is found by reflection.
var appendedAtField, hasAppendedAt = reflect.TypeOf(raft.Log{}).FieldByName("AppendedAt")

// appendedAt returns the address of log.AppendedAt, or nil if hashicorp/raft is too old to have it.
func appendedAt(log *raft.Log) *time.Time {
	if !hasAppendedAt {
		return nil
	}
	return reflect.ValueOf(log).Elem().Field(appendedAtField.Index[0]).Addr().Interface().(*time.Time)
}

func appendPayload(buffer []byte, log *raft.Log) []byte {
	flags := len(buffer)
	buffer = append(buffer, 0)
	if at := appendedAt(log); at != nil && !at.IsZero() {
		buffer[flags] |= flagAppendedAt
		buffer = binary.LittleEndian.AppendUint64(buffer, uint64(at.Unix()))
		buffer = binary.LittleEndian.AppendUint32(buffer, uint32(at.Nanosecond()))
	}
	if len(log.Extensions) != 0 {
		buffer[flags] |= flagExtensions
		buffer = binary.LittleEndian.AppendUint32(buffer, uint32(len(log.Extensions)))
		buffer = append(buffer, log.Extensions...)
	}
	return append(buffer, log.Data...)
}

// decodePayload sets the fields of log that the payload has. They refer to its bytes.
func decodePayload(payload []byte, group uint64, log *raft.Log) error {
	refuse := func(kind error, reason string) error {
		return errorOf(kind, "entry %d of Raft group %d %s", log.Index, group, reason)
	}
	const malformed = "is malformed, or was not written for hashicorp/raft"
	if len(payload) == 0 {
		return refuse(ErrCorrupt, malformed)
	}
	flags, rest := payload[0], payload[1:]
	if flags&^(flagAppendedAt|flagExtensions) != 0 {
		return refuse(ErrUnsupportedVersion, "was written by a later version or another library")
	}
	if flags&flagAppendedAt != 0 {
		if len(rest) < timeBytes {
			return refuse(ErrCorrupt, malformed)
		}
		if at := appendedAt(log); at != nil {
			seconds, nanoseconds := binary.LittleEndian.Uint64(rest), binary.LittleEndian.Uint32(rest[8:])
			*at = time.Unix(int64(seconds), int64(nanoseconds))
		}
		rest = rest[timeBytes:]
	}
	if flags&flagExtensions != 0 {
		if len(rest) < lengthBytes {
			return refuse(ErrCorrupt, malformed)
		}
		length := uint64(binary.LittleEndian.Uint32(rest))
		if rest = rest[lengthBytes:]; uint64(len(rest)) < length {
			return refuse(ErrCorrupt, malformed)
		}
		// The capacity is limited, so that an append to Extensions cannot overwrite Data.
		log.Extensions, rest = rest[:length:length], rest[length:]
	}
	if len(rest) != 0 {
		log.Data = rest
	}
	return nil
}
