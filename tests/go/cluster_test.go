// Three members in processes of their own, under kills. A ledger in the test's process has every
// acknowledged command. The seed fixes the faults, but not the timing of the processes.

package tests

import (
	"errors"
	"fmt"
	"math/rand"
	"net/rpc"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// ledger records what clients were told. No command is submitted twice.
type ledger struct {
	mutex sync.Mutex
	// For each id, this is the highest index that had been acknowledged before its submission.
	mustFollow   []uint64
	acknowledged map[uint64]uint64 // It maps ids to indexes.
	highest      uint64
}

func (l *ledger) submit() (id uint64) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.mustFollow = append(l.mustFollow, l.highest)
	return uint64(len(l.mustFollow) - 1)
}

func (l *ledger) acknowledge(id, index uint64) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.acknowledged[id] = index
	if index > l.highest {
		l.highest = index
	}
}

func (l *ledger) progress() (count int, highest uint64) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return len(l.acknowledged), l.highest
}

// check compares the commands up to an index with the ledger.
func (l *ledger) check(commands Commands, upTo uint64) error {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	indexOf, previous := map[uint64]uint64{}, uint64(0)
	for _, one := range commands {
		switch {
		case one.ID >= uint64(len(l.mustFollow)) || indexOf[one.ID] != 0:
			return fmt.Errorf("%+v was never submitted, or is applied twice", one)
		case one.Index <= previous || one.Index <= l.mustFollow[one.ID]:
			return fmt.Errorf("%+v is out of order", one)
		}
		indexOf[one.ID], previous = one.Index, one.Index
	}
	for id, index := range l.acknowledged {
		if index <= upTo && indexOf[id] != index {
			return fmt.Errorf("command %d was acknowledged at index %d, and is at %d (0: lost)",
				id, index, indexOf[id])
		}
	}
	return nil
}

type process struct {
	command *exec.Cmd
	ended   chan struct{}
}

type cluster struct {
	t                  *testing.T
	random             *rand.Rand
	directory, network string
	ledger             ledger
	kills              int

	numbers   [3]atomic.Int64 // A replaced member has a new number in the same slot.
	processes [3]*process
	leader    atomic.Int64 // Clients try this slot first.
	sizeMax   atomic.Int64 // It limits the size of commands.
}

func (c *cluster) number(slot int) int { return int(c.numbers[slot].Load()) }

func (c *cluster) directoryOf(slot int) string {
	return filepath.Join(c.directory, strconv.Itoa(c.number(slot)))
}

func (c *cluster) start(slot int) {
	output, err := os.OpenFile(c.directoryOf(slot)+".log", os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	must(c.t, err)
	defer output.Close()
	command := child("member", c.directoryOf(slot), c.network, strconv.Itoa(c.number(slot)))
	command.Stderr = output
	must(c.t, command.Start())
	ended := make(chan struct{})
	go func() { command.Wait(); close(ended) }()
	c.processes[slot] = &process{command, ended}
}

func (c *cluster) kill(slots ...int) {
	for _, slot := range slots {
		c.processes[slot].command.Process.Kill()
	}
	for _, slot := range slots {
		<-c.processes[slot].ended
		if state := c.processes[slot].command.ProcessState; state.String() != "signal: killed" {
			c.t.Errorf("member %d has ended by itself: %v", c.number(slot), state)
		}
		c.processes[slot] = nil
		c.kills++
	}
}

func (c *cluster) shutDown() {
	for slot, running := range c.processes {
		if running != nil {
			c.kill(slot)
		}
	}
	for slot := 0; slot < 3 && c.t.Failed(); slot++ {
		const shownBytes = 6000
		output, _ := os.ReadFile(c.directoryOf(slot) + ".log")
		if len(output) > shownBytes {
			output = output[len(output)-shownBytes:]
		}
		c.t.Logf("the output of member %d ends with:\n%s", c.number(slot), output)
	}
}

// caller keeps one connection to each slot. It is for one goroutine.
type caller struct {
	cluster *cluster
	clients [3]*rpc.Client
}

func (c *caller) call(slot int, method string, argument, reply any) (err error) {
	if c.clients[slot] == nil {
		address := controlAddress(c.cluster.network, c.cluster.number(slot))
		if c.clients[slot], err = rpc.Dial("tcp", address); err != nil {
			return err
		}
	}
	select {
	case done := <-c.clients[slot].Go("Member."+method, argument, reply, nil).Done:
		err = done.Error
	case <-time.After(5 * time.Second):
		err = errors.New("no reply")
	}
	if _, isReply := err.(rpc.ServerError); err != nil && !isReply {
		c.clients[slot].Close()
		c.clients[slot] = nil
	}
	return err
}

func (c *caller) close() {
	for _, client := range c.clients {
		if client != nil {
			client.Close()
		}
	}
}

func (c *cluster) runClient(stop *atomic.Bool) {
	connection := caller{cluster: c}
	defer connection.close()
	for !stop.Load() {
		slot, id, index := c.leader.Load(), c.ledger.submit(), new(uint64)
		data := randomCommand(id, int(c.sizeMax.Load()))
		if connection.call(int(slot), "Apply", data, index) == nil {
			c.ledger.acknowledge(id, *index)
			time.Sleep(time.Millisecond)
		} else {
			c.leader.CompareAndSwap(slot, (slot+1)%3)
			time.Sleep(10 * time.Millisecond)
		}
	}
}

func (c *cluster) call(slot int, method string, argument, reply any) bool {
	connection := caller{cluster: c}
	defer connection.close()
	return connection.call(slot, method, argument, reply) == nil
}

// await also fails as soon as a member has ended by itself.
func (c *cluster) await(what string, holds func() bool) {
	c.t.Helper()
	eventually(c.t, what, func() bool {
		for slot, running := range c.processes {
			if running == nil {
				continue
			}
			select {
			case <-running.ended:
				c.kill(slot)
			default:
			}
		}
		if c.t.Failed() {
			c.t.FailNow()
		}
		return holds()
	})
}

func (c *cluster) awaitStatus(slot int, what string, holds func(Status) bool) {
	c.t.Helper()
	c.await(fmt.Sprint(what, " of member ", c.number(slot)), func() bool {
		status := new(Status)
		return c.call(slot, "Status", true, status) && holds(*status)
	})
}

func (c *cluster) awaitCommands(more int) {
	c.t.Helper()
	before, _ := c.ledger.progress()
	c.await("acknowledgements", func() bool {
		count, _ := c.ledger.progress()
		return count >= before+more
	})
}

func (c *cluster) awaitLeaderCall(method string, argument any) {
	c.t.Helper()
	c.await(method, func() bool { return c.call(int(c.leader.Load()), method, argument, new(bool)) })
}

// verify waits until each member has applied what has been acknowledged so far, and compares their
// histories with the ledger and with each other.
func (c *cluster) verify() {
	c.t.Helper()
	c.awaitCommands(1)
	_, upTo := c.ledger.progress()
	var previous Commands
	for slot := range c.processes {
		var commands *Commands
		c.awaitStatus(slot, "the history", func(status Status) bool {
			commands = new(Commands)
			// An installed snapshot can shorten the history between the two calls.
			return status.LastApplied >= upTo && c.call(slot, "History", true, commands) &&
				len(*commands) != 0 && (*commands)[len(*commands)-1].Index >= upTo
		})
		if err := c.ledger.check(*commands, upTo); err != nil {
			c.t.Fatalf("member %d: %v", c.number(slot), err)
		}
		for i := 0; i < len(previous) && i < len(*commands); i++ {
			if previous[i] != (*commands)[i] {
				c.t.Fatalf("two members have applied %+v and %+v", previous[i], (*commands)[i])
			}
		}
		previous = *commands
	}
}

// requireDiskPath looks for the mapping that only the code for disks makes; see disk_path.hpp.
func (c *cluster) requireDiskPath() {
	for slot, running := range c.processes {
		descriptors, err := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", running.command.Process.Pid))
		must(c.t, err)
		hasWorkingCopy := false
		for _, descriptor := range descriptors {
			file, _ := os.Readlink(descriptor)
			hasWorkingCopy = hasWorkingCopy || file == "/memfd:cinnabar (deleted)"
		}
		if isEmulated := c.number(slot)%2 == 0; !isEmulated && !hasWorkingCopy {
			c.t.Fatalf("the pool of member %d does not take the disk's path", c.number(slot))
		}
	}
}

func (c *cluster) restart(slots ...int) {
	c.kill(slots...)
	for _, slot := range slots {
		c.start(slot)
	}
}

// killSome kills the leader, or up to all three members at once. It sometimes kills one of them
// again while that opens its pool.
func (c *cluster) killSome() {
	slots := c.random.Perm(3)[:1+c.random.Intn(3)]
	if c.random.Intn(2) == 0 {
		slots = []int{int(c.leader.Load())}
	}
	c.restart(slots...)
	if c.random.Intn(4) == 0 {
		time.Sleep(time.Duration(c.random.Intn(30000)) * time.Microsecond)
		c.restart(slots[0])
	}
	c.awaitCommands(1 + c.random.Intn(150))
}

func (c *cluster) follower() int { return (int(c.leader.Load()) + 1 + c.random.Intn(2)) % 3 }

// fallBehind stops a member until the leader has compacted the entries that it needs.
func (c *cluster) fallBehind() {
	for sawGap := false; !sawGap; {
		slot := c.follower()
		c.kill(slot)
		c.awaitCommands(400)
		c.start(slot)
		c.awaitStatus(slot, "the first entries", func(status Status) bool {
			sawGap = status.SawGap
			return status.HasStored
		})
	}
}

// fillPool suspends the snapshots of a member until its pool is full, and kills it in that state.
func (c *cluster) fillPool() {
	slot := c.follower()
	c.await("a suspension", func() bool { return c.call(slot, "SuspendSnapshots", true, new(bool)) })
	usual := c.sizeMax.Swap(3 * c.sizeMax.Load())
	c.awaitStatus(slot, "the full pool", func(status Status) bool { return status.WasFull })
	c.sizeMax.Store(usual)
	c.restart(slot)
}

// replace deletes the pool and the snapshots of a member, which then joins under a new name.
func (c *cluster) replace(newNumber int) {
	slot := c.random.Intn(3)
	c.kill(slot)
	must(c.t, os.RemoveAll(c.directoryOf(slot)))
	c.awaitLeaderCall("Remove", c.number(slot))
	c.numbers[slot].Store(int64(newNumber))
	c.start(slot)
	c.awaitLeaderCall("Add", newNumber)
}

func TestCluster(t *testing.T) {
	c := &cluster{t: t, random: seeded(t), directory: scratch(t), network: loopbackNetwork()}
	c.ledger.acknowledged = map[uint64]uint64{}
	c.sizeMax.Store(1500)
	var clients sync.WaitGroup
	var stop atomic.Bool
	defer clients.Wait()
	defer stop.Store(true)
	defer c.shutDown()
	for slot := range c.processes {
		c.numbers[slot].Store(int64(slot + 1))
		c.start(slot)
	}
	for i := 0; i < 8; i++ {
		clients.Add(1)
		go func() { defer clients.Done(); c.runClient(&stop) }()
	}
	c.verify()
	c.requireDiskPath()

	rounds := 0
	for ; rounds == 0 || isFullSuite() && c.kills < 200; rounds++ {
		for _, fault := range []func(){c.fallBehind, c.fillPool, func() { c.replace(4 + rounds) }} {
			fault()
			c.verify()
			c.killSome()
			if isFullSuite() {
				c.killSome()
				c.killSome()
			}
			c.verify()
		}
	}
	c.restart(0, 1, 2)
	c.verify()
	count, _ := c.ledger.progress()
	t.Logf("%d kills; %d times each a gap, a full pool and a replaced member; %d acknowledged",
		c.kills, rounds, count)
}
