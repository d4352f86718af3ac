// A replicated key-value store on hashicorp/raft, with its log in a cinnabar pool.
//
//	kv NAME HOST [bootstrap]
//
// Each process is one member, and keeps its files in the directory NAME. The first member of a new
// cluster is started with "bootstrap". Members use port 7401, and clients use HTTP on port 7402:
//
//	PUT /keys/KEY          sets the key to the request's body
//	GET /keys/KEY          returns the value
//	PUT /members/NAME      adds the member whose host is the request's body
//	DELETE /members/NAME   removes a member
//	GET /members/          lists the members
//
// A follower redirects to the leader. The example has no authentication and no encryption.
package main

import (
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sort"
	"strings"
	"sync"
	"time"

	"cinnabar/raftstore"
	"github.com/hashicorp/raft"
)

const (
	raftPort      = "7401"
	httpPort      = "7402"
	timeout       = 5 * time.Second
	valueBytesMax = 1 << 20
)

// table is the state machine. A command has the key in Extensions, and the value in Data.
type table struct {
	mutex  sync.Mutex
	values map[string][]byte
}

func (t *table) Apply(command *raft.Log) any {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	t.values[string(command.Extensions)] = command.Data
	return nil
}

func (t *table) get(key string) ([]byte, bool) {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	value, exists := t.values[key]
	return value, exists
}

func (t *table) Snapshot() (raft.FSMSnapshot, error) {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	copied := make(snapshot, len(t.values))
	for key, value := range t.values {
		copied[key] = value
	}
	return copied, nil
}

func (t *table) Restore(source io.ReadCloser) error {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	t.values = map[string][]byte{}
	return gob.NewDecoder(source).Decode(&t.values)
}

type snapshot map[string][]byte

func (s snapshot) Persist(sink raft.SnapshotSink) error { return gob.NewEncoder(sink).Encode(s) }
func (s snapshot) Release()                             {}

// server answers the requests of clients.
type server struct {
	node  *raft.Raft
	table *table
}

var errNotFound = errors.New("no such key or operation")

func (s server) ServeHTTP(response http.ResponseWriter, request *http.Request) {
	body, err := io.ReadAll(http.MaxBytesReader(response, request.Body, valueBytesMax))
	if err != nil {
		http.Error(response, err.Error(), http.StatusBadRequest)
		return
	}
	collection, name, _ := strings.Cut(strings.TrimPrefix(request.URL.Path, "/"), "/")
	err = s.execute(request.Method+" "+collection, name, body, response)
	leader, _, _ := net.SplitHostPort(string(s.node.Leader()))
	switch {
	case err == errNotFound:
		http.Error(response, err.Error(), http.StatusNotFound)
	case err == raft.ErrNotLeader && leader != "":
		target := "http://" + net.JoinHostPort(leader, httpPort) + request.URL.RequestURI()
		http.Redirect(response, request, target, http.StatusTemporaryRedirect)
	case err != nil: // A change may still take effect, and the client may repeat it.
		http.Error(response, err.Error(), http.StatusServiceUnavailable)
	}
}

func (s server) execute(operation, name string, body []byte, reply io.Writer) error {
	switch {
	case operation == "GET members":
		return s.listMembers(reply)
	case name == "":
		return errNotFound
	case operation == "PUT keys":
		return s.node.ApplyLog(raft.Log{Extensions: []byte(name), Data: body}, timeout).Error()
	case operation == "GET keys":
		return s.get(name, reply)
	case operation == "PUT members":
		address := raft.ServerAddress(net.JoinHostPort(string(body), raftPort))
		return s.node.AddVoter(raft.ServerID(name), address, 0, timeout).Error()
	case operation == "DELETE members":
		return s.node.RemoveServer(raft.ServerID(name), 0, timeout).Error()
	}
	return errNotFound
}

// get first commits a barrier. That proves that this member is still the leader, and that its table
// has every acknowledged command.
func (s server) get(key string, reply io.Writer) error {
	if err := s.node.Barrier(timeout).Error(); err != nil {
		return err
	}
	value, exists := s.table.get(key)
	if !exists {
		return errNotFound
	}
	_, err := fmt.Fprintf(reply, "%s\n", value)
	return err
}

func (s server) listMembers(reply io.Writer) error {
	if err := s.node.Barrier(timeout).Error(); err != nil {
		return err
	}
	future := s.node.GetConfiguration()
	if err := future.Error(); err != nil {
		return err
	}
	var names []string
	for _, member := range future.Configuration().Servers {
		names = append(names, string(member.ID))
	}
	sort.Strings(names)
	_, err := fmt.Fprintln(reply, strings.Join(names, " "))
	return err
}

func run(name, host string, bootstrap bool) error {
	if err := os.MkdirAll(name, 0o700); err != nil {
		return err
	}
	// With the member's name in the pool, no other member can start on it by mistake.
	// The first start leaves a directory of snapshots. After it, a missing pool is an error.
	_, err := os.Stat(filepath.Join(name, "snapshots"))
	options := raftstore.Options{Member: name, MustExist: !os.IsNotExist(err)}
	store, err := raftstore.Open(filepath.Join(name, "raft.pool"), options)
	if err != nil {
		return err
	}
	defer store.Close()
	snapshots, err := raft.NewFileSnapshotStore(name, 2, os.Stderr)
	if err != nil {
		return err
	}
	address := net.JoinHostPort(host, raftPort)
	transport, err := raft.NewTCPTransport(address, nil, 3, timeout, os.Stderr)
	if err != nil {
		return err
	}

	config := raft.DefaultConfig()
	config.LocalID, config.LogLevel = raft.ServerID(name), "info"
	state := &table{values: map[string][]byte{}}
	node, err := raft.NewRaft(config, state, store, store, snapshots, transport)
	if err != nil {
		return err
	}
	defer func() { node.Shutdown().Error() }()
	if bootstrap {
		self := raft.Server{ID: config.LocalID, Address: transport.LocalAddr()}
		err := node.BootstrapCluster(raft.Configuration{Servers: []raft.Server{self}}).Error()
		if err != nil && err != raft.ErrCantBootstrap { // A restarted member has its cluster already.
			return err
		}
	}
	return http.ListenAndServe(net.JoinHostPort(host, httpPort), server{node, state})
}

func main() {
	bootstrap := len(os.Args) == 4 && os.Args[3] == "bootstrap"
	if len(os.Args) != 3 && !bootstrap {
		log.Fatal("usage: kv NAME HOST [bootstrap]")
	}
	log.Fatal(run(os.Args[1], os.Args[2], bootstrap))
}
