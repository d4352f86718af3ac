// A Raft cluster of one member, whose state is a counter. Each run adds one to it.
package main

import (
	"fmt"
	"io"
	"log"
	"os"
	"time"

	"cinnabar/raftstore"
	"github.com/hashicorp/raft"
)

func main() {
	// The first start leaves a directory of snapshots. After it, a missing pool is an error.
	_, err := os.Stat("snapshots")
	options := raftstore.Options{MustExist: !os.IsNotExist(err)}
	store, err := raftstore.Open("raft.pool", options) // It replaces raftboltdb.NewBoltStore.
	check(err)
	defer store.Close()

	config := raft.DefaultConfig()
	config.LocalID, config.LogLevel = "a", "error"
	snapshots, err := raft.NewFileSnapshotStore(".", 2, io.Discard)
	check(err)
	address, transport := raft.NewInmemTransport("a")
	node, err := raft.NewRaft(config, new(counter), store, store, snapshots, transport)
	check(err)
	members := raft.Configuration{Servers: []raft.Server{{ID: "a", Address: address}}}
	if err := node.BootstrapCluster(members).Error(); err != raft.ErrCantBootstrap {
		check(err)
	}

	for node.State() != raft.Leader {
		time.Sleep(10 * time.Millisecond)
	}
	applied := node.Apply(nil, 0)
	check(applied.Error())
	fmt.Println("run", applied.Response())
	check(node.Shutdown().Error())
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// counter is the state machine. A copy of it is a snapshot.
type counter int

func (c *counter) Apply(*raft.Log) any                 { *c++; return *c }
func (c *counter) Snapshot() (raft.FSMSnapshot, error) { return *c, nil }
func (c counter) Release()                             {}

func (c counter) Persist(sink raft.SnapshotSink) error {
	_, err := fmt.Fprintln(sink, c)
	return err
}

func (c *counter) Restore(snapshot io.ReadCloser) error {
	_, err := fmt.Fscan(snapshot, c)
	return err
}
