// The stored format of entries, against its golden file.

package raftstore

import (
	"bytes"
	_ "embed"
	"encoding/hex"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

//go:embed testdata/payloads-1.txt
var goldenPayloads string

func TestGoldenPayloads(t *testing.T) {
	for _, line := range strings.Split(strings.TrimSpace(goldenPayloads), "\n") {
		if strings.HasPrefix(line, "#") {
			continue
		}
		fields := strings.Fields(line)
		data, extensions := strings.Trim(fields[0], "-"), strings.Trim(fields[1], "-")
		at, _ := time.Parse(time.RFC3339Nano, fields[2]) // A dash gives the zero time.
		payload, err := hex.DecodeString(fields[3])
		var log raft.Log
		if err == nil {
			err = decodePayload(payload, 0, &log)
		}
		if err != nil || string(log.Data) != data || string(log.Extensions) != extensions ||
			hasAppendedAt && !appendedAt(&log).Equal(at) {
			t.Errorf("%s: decoded as %+v, %v", line, log, err)
		}
		encoded := appendPayload(nil, &log)
		if (hasAppendedAt || at.IsZero()) && !bytes.Equal(encoded, payload) {
			t.Errorf("%s: encoded as %x", line, encoded)
		}
		for length := 0; length < len(payload)-len(data); length++ {
			if err := decodePayload(payload[:length], 0, &log); !errors.Is(err, ErrCorrupt) {
				t.Errorf("%s: its first %d bytes give %v", line, length, err)
			}
		}
	}
}

func TestUnknownFlagIsRefused(t *testing.T) {
	if err := decodePayload([]byte{4}, 0, new(raft.Log)); !errors.Is(err, ErrUnsupportedVersion) {
		t.Fatal(err)
	}
}
