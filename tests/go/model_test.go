// Random sequences of the calls that hashicorp/raft makes, against its InmemStore.

package tests

import (
	"fmt"
	"math/rand"
	"testing"
	"time"

	"cinnabar/raftstore"
	"github.com/hashicorp/raft"
)

// modelGroup applies each call to a store and to the model. It keeps what the engine keeps in
// memory: the term, the index of its snapshot, and the index of its last entry.
type modelGroup struct {
	t                    *testing.T
	random               *rand.Rand
	store                *raftstore.Store
	model                *raft.InmemStore
	term, snapshot, last uint64
}

func (g *modelGroup) upTo(most uint64) uint64 { return uint64(g.random.Int63n(int64(most) + 1)) }

func (g *modelGroup) randomBytes(most int) []byte {
	data := make([]byte, g.random.Intn(most+1))
	g.random.Read(data)
	return data
}

func (g *modelGroup) deleteRange(min, max uint64) {
	must(g.t, g.store.DeleteRange(min, max))
	if max != 0 { // The last index of an empty InmemStore would underflow.
		must(g.t, g.model.DeleteRange(min, max))
	}
}

func (g *modelGroup) append() {
	// The one intended difference: InmemStore keeps the entries before a gap.
	if first, last := bounds(g.t, g.model); last != 0 && last < g.last {
		must(g.t, g.model.DeleteRange(first, last))
	}
	logs := make([]*raft.Log, 1+g.random.Intn(1<<g.random.Intn(7)))
	for i := range logs {
		g.last++
		logs[i] = &raft.Log{Index: g.last, Term: g.term, Type: raft.LogType(g.random.Intn(6))}
		logs[i].Data = g.randomBytes([]int{0, 40, 300, 300, 6000}[g.random.Intn(5)])
		if g.random.Intn(300) == 0 {
			logs[i].Data = g.randomBytes(100 << 10) // It may be larger than a segment.
		}
		if g.random.Intn(3) == 0 {
			logs[i].Extensions = g.randomBytes(50)
		}
		if g.random.Intn(3) != 0 {
			*appendedAt(logs[i]) = time.Unix(0, g.random.Int63())
		}
	}
	must(g.t, g.store.StoreLogs(logs))
	must(g.t, g.model.StoreLogs(logs))
}

func (g *modelGroup) vote() {
	g.term++
	candidate := append(g.randomBytes(30), 'c')
	for _, store := range []raft.StableStore{g.store, g.model} {
		must(g.t, store.SetUint64([]byte("CurrentTerm"), g.term))
		must(g.t, store.Set([]byte("LastVoteCand"), candidate))
	}
}

// A new leader replaces entries that no snapshot covers. The member may crash in between.
func (g *modelGroup) replaceSuffix() {
	if g.last == g.snapshot {
		return
	}
	g.vote()
	from := g.snapshot + 1 + g.upTo(g.last-g.snapshot-1)
	g.deleteRange(from, g.last)
	g.last = from - 1
	g.compare()
	g.append()
}

func (g *modelGroup) compact() {
	first, last := bounds(g.t, g.model)
	end := last - g.upTo(last)%20 // These are the trailing entries.
	if end > g.snapshot {
		end = g.snapshot
	}
	if first != 0 && first <= end {
		g.deleteRange(first, end)
	}
}

func (g *modelGroup) takeSnapshot() {
	g.snapshot += g.upTo(g.last - g.snapshot)
	g.compact()
}

func (g *modelGroup) installSnapshot() {
	g.last += g.upTo(1 << g.random.Intn(34))
	g.snapshot = g.last
	g.compact()
}

// RecoverCluster takes a snapshot and deletes the whole log.
func (g *modelGroup) recoverCluster() {
	g.snapshot = g.last
	g.deleteRange(bounds(g.t, g.model))
}

func (g *modelGroup) step() {
	first, last := bounds(g.t, g.model)
	switch choice := g.random.Intn(100); {
	case choice < 10 || last-first > 100:
		g.takeSnapshot()
	case choice < 18:
		g.replaceSuffix()
	case choice < 26:
		g.vote()
	case choice < 30:
		g.installSnapshot()
	case choice < 32:
		g.recoverCluster()
	default:
		g.append()
	}
	g.compare()
}

func (g *modelGroup) compare() {
	first, last := bounds(g.t, g.model)
	wantBounds(g.t, g.store, first, last)
	for _, index := range []uint64{0, first - 1, last + 1, g.last + 1} {
		wantNoEntry(g.t, g.store, index)
	}
	for distance := uint64(2); distance < 10; distance++ { // These may have been there just now.
		wantNoEntry(g.t, g.store, first-distance)
		wantNoEntry(g.t, g.store, last+distance)
	}
	for index := first; index != 0 && index <= last; index++ {
		var want raft.Log
		must(g.t, g.model.GetLog(index, &want))
		wantEntries(g.t, g.store, &want)
	}
	candidate, err := g.model.Get([]byte("LastVoteCand"))
	must(g.t, err)
	wantValue(g.t, g.store, "LastVoteCand", string(candidate))
	wantNumber(g.t, g.store, "CurrentTerm", g.term)
}

// Three groups share a pool that is written several times over. The last is nearly idle, so its
// records are relocated.
func runModel(t *testing.T, random *rand.Rand, options raftstore.Options, steps int) {
	path := poolPath(t)
	groups := make([]*modelGroup, 3)
	for i := range groups {
		groups[i] = &modelGroup{t: t, random: random, model: raft.NewInmemStore()}
	}
	for done := 0; done < steps; {
		pool, err := raftstore.OpenPool(path, options)
		must(t, err)
		for i, group := range groups {
			group.store, err = pool.OpenGroup(uint64(i) << 40)
			must(t, err)
			if done == 0 {
				group.vote()
				group.append()
			}
			group.compare()
		}
		for end := done + 1 + random.Intn(150); done < end; done++ {
			if groups[random.Intn(2)].step(); random.Intn(500) == 0 {
				groups[2].step()
			}
		}
		must(t, pool.Close())
	}
}

func TestModel(t *testing.T) {
	random, steps := seeded(t), 1500
	if isFullSuite() {
		steps = 30000
	}
	for _, emulated := range []bool{false, true} {
		options := smallPool()
		options.EmulatePersistentMemory = emulated
		t.Run(fmt.Sprint("emulated=", emulated), func(t *testing.T) {
			runModel(t, random, options, steps)
		})
	}
}
