// One member of the cluster in cluster_test.go: its state machine, and its process.

package tests

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand"
	"net"
	"net/rpc"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"cinnabar/raftstore"
	"github.com/hashicorp/raft"
)

// command returns a command of this size whose bytes all depend on its id.
func command(id uint64, size int) []byte {
	data := make([]byte, 8+size)
	binary.LittleEndian.PutUint64(data, id)
	for i := 8; i < len(data); i++ {
		data[i] = byte(id>>(i%8*8)) + byte(i/8)
	}
	return data
}

func randomCommand(id uint64, most int) []byte { return command(id, rand.Intn(most)) }

// Applied is a command that a state machine has applied.
type Applied struct{ Index, ID uint64 }

// Commands is the state of a state machine, and its snapshot.
type Commands []Applied

func (c Commands) encode() []byte {
	data := make([]byte, 0, 16*len(c))
	for _, one := range c {
		data = binary.LittleEndian.AppendUint64(data, one.Index)
		data = binary.LittleEndian.AppendUint64(data, one.ID)
	}
	return data
}

func (c Commands) Persist(sink raft.SnapshotSink) error {
	_, err := sink.Write(c.encode())
	return err
}

func (c Commands) Release() {}

// history is a state machine that remembers every command in its order.
type history struct {
	mutex       sync.Mutex
	commands    Commands
	noSnapshots atomic.Bool
}

func (h *history) Apply(log *raft.Log) any {
	id := binary.LittleEndian.Uint64(log.Data)
	if !bytes.Equal(log.Data, command(id, len(log.Data)-8)) {
		panic(fmt.Sprintf("the command at index %d has changed", log.Index))
	}
	h.mutex.Lock()
	defer h.mutex.Unlock()
	h.commands = append(h.commands, Applied{log.Index, id})
	return nil
}

// copy shares the elements, which never change.
func (h *history) copy() Commands {
	h.mutex.Lock()
	defer h.mutex.Unlock()
	return h.commands
}

func (h *history) Snapshot() (raft.FSMSnapshot, error) {
	if h.noSnapshots.Load() {
		return Commands{}, errors.New("the test has suspended snapshots")
	}
	return h.copy(), nil
}

func (h *history) Restore(source io.ReadCloser) error {
	data, err := io.ReadAll(source)
	var commands Commands
	for number := binary.LittleEndian.Uint64; len(data) >= 16; data = data[16:] {
		commands = append(commands, Applied{number(data), number(data[8:])})
	}
	h.mutex.Lock()
	defer h.mutex.Unlock()
	h.commands = commands
	return err
}

// Status is what a member has seen since its process started.
type Status struct {
	HasStored, SawGap, WasFull bool
	LastApplied                uint64
}

// Member is the service through which the test controls a member.
type Member struct {
	node    *raft.Raft
	history history
	store   watchedStore
}

type watchedStore struct {
	*raftstore.Store
	hasStored, sawGap, wasFull atomic.Bool
}

func (s *watchedStore) StoreLogs(logs []*raft.Log) error {
	last, _ := s.LastIndex()
	err := s.Store.StoreLogs(logs)
	if errors.Is(err, raftstore.ErrFull) {
		s.wasFull.Store(true)
	} else if err == nil {
		if last != 0 && logs[0].Index > last+1 {
			s.sawGap.Store(true)
		}
		s.hasStored.Store(true)
	}
	return err
}

// A call that has not been queued after this time fails.
const queueTimeout = time.Second

func (m *Member) Apply(data []byte, index *uint64) error {
	future := m.node.Apply(data, queueTimeout)
	if err := future.Error(); err != nil {
		return err
	}
	*index = future.Index()
	return nil
}

func (m *Member) Add(number int, _ *bool) error {
	server := serverOf(os.Args[2], number)
	return m.node.AddVoter(server.ID, server.Address, 0, queueTimeout).Error()
}

func (m *Member) Remove(number int, _ *bool) error {
	return m.node.RemoveServer(serverOf(os.Args[2], number).ID, 0, queueTimeout).Error()
}

func (m *Member) SuspendSnapshots(suspend bool, _ *bool) error {
	m.history.noSnapshots.Store(suspend)
	return nil
}

func (m *Member) Status(_ bool, status *Status) error {
	*status = Status{m.store.hasStored.Load(), m.store.sawGap.Load(), m.store.wasFull.Load(), 0}
	if commands := m.history.copy(); len(commands) != 0 {
		status.LastApplied = commands[len(commands)-1].Index
	}
	return nil
}

func (m *Member) History(_ bool, commands *Commands) error {
	*commands = m.history.copy()
	return nil
}

func serverOf(network string, number int) raft.Server {
	id, address := fmt.Sprint("member", number), fmt.Sprint(network, number, ":7411")
	return raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(address)}
}

func controlAddress(network string, number int) string {
	return fmt.Sprint(network, number, ":7412")
}

// runMember takes a directory, a network and the member's number. Members 1 to 3 are the founders.
// Those with an even number have emulated persistent memory, which survives a kill too.
func runMember(arguments []string) error {
	directory, network := arguments[0], arguments[1]
	number, err := strconv.Atoi(arguments[2])
	if err != nil {
		return err
	}
	self, member, options := serverOf(network, number), new(Member), smallPool()
	options.Member, options.EmulatePersistentMemory = string(self.ID), number%2 == 0
	snapshots, err := raft.NewFileSnapshotStore(directory, 2, io.Discard)
	if err != nil {
		return err
	}
	member.store.Store, err = raftstore.Open(filepath.Join(directory, "raft.pool"), options)
	if err != nil {
		return err
	}
	transport, err := raft.NewTCPTransport(string(self.Address), nil, 2, 2*time.Second, io.Discard)
	if err != nil {
		return err
	}

	config := quickConfig(string(self.ID), 150*time.Millisecond)
	config.SnapshotInterval, config.SnapshotThreshold = 50*time.Millisecond, 100
	config.TrailingLogs = 80
	config.LogOutput, config.LogLevel = os.Stderr, "info"
	store := &member.store
	if number <= 3 {
		founders := []raft.Server{serverOf(network, 1), serverOf(network, 2), serverOf(network, 3)}
		err := raft.BootstrapCluster(config, store, store, snapshots, transport,
			raft.Configuration{Servers: founders})
		if err != nil && err != raft.ErrCantBootstrap {
			return err
		}
	}
	member.node, err = raft.NewRaft(config, &member.history, store, store, snapshots, transport)
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp", controlAddress(network, number))
	if err != nil {
		return err
	}
	if err := rpc.Register(member); err != nil {
		return err
	}
	rpc.Accept(listener)
	return errors.New("the listener has failed")
}
