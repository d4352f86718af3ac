// One member of the clusters that hashicorp.py measures.
//
//	cinnabar_hashicorp_member boltdb|cinnabar|emulated|none DIRECTORY
//
// It prints its address, and then answers each line of its input with a line of JSON:
//
//	lead ADDRESS...          forms a cluster with these members, and leads it
//	run IN_FLIGHT SECONDS    applies entries; returns their number, the time and the median latency
//	processor                returns the processor time of this process, in seconds
//	compact                  takes a snapshot, and compacts the log
//
// With the further argument "alone" it only stores batches (batches.go).
package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"os"
	"path/filepath"
	"sort"
	"strconv"
	"strings"
	"syscall"
	"time"

	"cinnabar/raftstore"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb"
)

const entryBytes = 256

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

type store interface {
	raft.LogStore
	raft.StableStore
}

func openStore(kind, directory string) store {
	path := filepath.Join(directory, "raft")
	switch kind {
	case "boltdb":
		return must(raftboltdb.NewBoltStore(path))
	case "cinnabar":
		return must(raftstore.NewStore(path))
	case "emulated":
		return must(raftstore.Open(path, raftstore.Options{EmulatePersistentMemory: true}))
	case "none":
		return raft.NewInmemStore()
	}
	log.Fatal("unknown store ", kind)
	return nil
}

// stateless is a state machine that ignores its commands, and is its own snapshot.
type stateless struct{}

func (stateless) Apply(*raft.Log) any                 { return nil }
func (stateless) Snapshot() (raft.FSMSnapshot, error) { return stateless{}, nil }
func (stateless) Restore(io.ReadCloser) error         { return nil }
func (stateless) Persist(raft.SnapshotSink) error     { return nil }
func (stateless) Release()                            {}

// lead returns when every follower has been added.
func lead(node *raft.Raft, self raft.ServerAddress, followers []string) {
	first := raft.Server{ID: raft.ServerID(self), Address: self}
	check(node.BootstrapCluster(raft.Configuration{Servers: []raft.Server{first}}).Error())
	for node.State() != raft.Leader {
		time.Sleep(10 * time.Millisecond)
	}
	for _, address := range followers {
		check(node.AddVoter(raft.ServerID(address), raft.ServerAddress(address), 0, 0).Error())
	}
}

// run has one goroutine for each entry in flight, as a server has for each request.
func run(node *raft.Raft, inFlight int, seconds float64) map[string]float64 {
	data, results, began := make([]byte, entryBytes), make(chan []float64), time.Now()
	for i := 0; i < inFlight; i++ {
		go func() {
			var latencies []float64
			for len(latencies) == 0 || time.Since(began).Seconds() < seconds {
				sent := time.Now()
				check(node.Apply(data, 0).Error())
				latencies = append(latencies, time.Since(sent).Seconds())
			}
			results <- latencies
		}()
	}
	var all []float64
	for i := 0; i < inFlight; i++ {
		all = append(all, <-results...)
	}
	elapsed := time.Since(began).Seconds()
	sort.Float64s(all)
	return map[string]float64{"entries": float64(len(all)), "seconds": elapsed, "p50": all[len(all)/2]}
}

func processorSeconds() float64 {
	var usage syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano()).Seconds()
}

func main() {
	if len(os.Args) == 4 && os.Args[3] == "alone" {
		storeBatches(os.Args[1], os.Args[2])
		return
	}
	if len(os.Args) != 3 {
		log.Fatal("this program is started by bench/raft/hashicorp.py")
	}
	logs := openStore(os.Args[1], os.Args[2])
	transport := must(raft.NewTCPTransport("127.0.0.1:0", nil, 3, time.Minute, io.Discard))
	config := raft.DefaultConfig()
	config.LocalID, config.LogOutput = raft.ServerID(transport.LocalAddr()), io.Discard
	// A busy machine must not cause an election, and no snapshot may fall into a measurement.
	const timeout = 2 * time.Second
	config.HeartbeatTimeout, config.ElectionTimeout = timeout, timeout
	config.LeaderLeaseTimeout, config.SnapshotInterval = timeout, time.Hour
	snapshots := raft.NewInmemSnapshotStore()
	node := must(raft.NewRaft(config, stateless{}, logs, logs, snapshots, transport))

	fmt.Println(strconv.Quote(string(transport.LocalAddr())))
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		var reply any
		switch words := strings.Fields(input.Text()); words[0] {
		case "lead":
			lead(node, transport.LocalAddr(), words[1:])
		case "run":
			reply = run(node, must(strconv.Atoi(words[1])), must(strconv.ParseFloat(words[2], 64)))
		case "processor":
			reply = processorSeconds()
		case "compact":
			if err := node.Snapshot().Error(); err != raft.ErrNothingNewToSnapshot {
				check(err)
			}
		default:
			log.Fatal("unknown command ", words[0])
		}
		check(json.NewEncoder(os.Stdout).Encode(reply))
	}
}
