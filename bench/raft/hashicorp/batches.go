// Batches into a store alone, without a cluster.

package main

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
)

type batchStore interface {
	StoreLogs(logs []*raft.Log) error
	DeleteRange(min, max uint64) error
}

// plainFile stands in for a store such as raft-wal. Each encoded batch takes one pwrite and one
// fdatasync in a preallocated file, and a new file follows a full one. It has no index.
type plainFile struct {
	path   string
	file   *os.File
	offset int64
	buffer []byte
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (p *plainFile) StoreLogs(logs []*raft.Log) error {
	const fileBytes = 64 << 20
	p.buffer = p.buffer[:0]
	for _, log := range logs {
		for _, number := range []uint64{log.Index, log.Term, uint64(len(log.Data))} {
			p.buffer = binary.LittleEndian.AppendUint64(p.buffer, number)
		}
		p.buffer = append(p.buffer, log.Data...)
	}
	p.buffer = binary.LittleEndian.AppendUint32(p.buffer, crc32.Checksum(p.buffer, castagnoli))
	if p.file == nil || p.offset+int64(len(p.buffer)) > fileBytes {
		if p.file != nil {
			check(p.file.Close())
			check(os.Remove(p.path))
		}
		p.file, p.offset = must(os.Create(p.path)), 0
		check(syscall.Fallocate(int(p.file.Fd()), 0, 0, fileBytes))
	}
	p.offset += int64(must(p.file.WriteAt(p.buffer, p.offset)))
	return syscall.Fdatasync(int(p.file.Fd()))
}

func (p *plainFile) DeleteRange(uint64, uint64) error { return nil }

// storeBatches answers each line "ENTRIES BYTES BATCHES" with the time and the processor time that
// these batches take. It keeps between 1,024 and 2,048 entries.
func storeBatches(kind, directory string) {
	const keptEntries = 1024
	var logs batchStore = &plainFile{path: filepath.Join(directory, "raft")}
	if kind != "file" {
		logs = openStore(kind, directory)
	}
	fmt.Println("null")
	var compacted, last uint64
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		var entries, bytes, batches int
		must(fmt.Sscan(input.Text(), &entries, &bytes, &batches))
		batch := make([]*raft.Log, entries)
		for i := range batch {
			batch[i] = &raft.Log{Term: 1, Data: make([]byte, bytes)}
		}
		began, processor := time.Now(), processorSeconds()
		for ; batches > 0; batches-- {
			for _, log := range batch {
				last++
				log.Index = last
			}
			check(logs.StoreLogs(batch))
			if last >= compacted+2*keptEntries {
				compacted = last - keptEntries
				check(logs.DeleteRange(0, compacted))
			}
		}
		check(json.NewEncoder(os.Stdout).Encode(map[string]float64{
			"seconds": time.Since(began).Seconds(), "processor_s": processorSeconds() - processor}))
	}
}
