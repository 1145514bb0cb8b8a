package integration_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/node"
)

// These tests send the requests of a client that ignores sites. TestReleasedShellWithZones in internal/e2e runs a real one.

// zoneOutage is a cluster of three zones that has lost the zone of nodes 0 and 3.
type zoneOutage struct {
	replicaTest
	config   message.Registers
	stranded message.RegisterID // an old client looks for it on both of those nodes
	survivor message.NodeID     // and on this one
}

func newZoneOutage(t *testing.T, format int) zoneOutage {
	c := zoneOutage{replicaTest: newReplicaTest(t, testcluster.Config{
		Nodes:   6,
		Options: []testcluster.Option{testcluster.Format(format), testcluster.Companies(1)},
		Node:    func(cfg *node.Config) { cfg.Host, cfg.Zone = "host"+cfg.ID.String(), string("abcabc"[cfg.ID]) },
	})}
	c.write("new")
	c.config = c.WaitDirectory("the layout", func(d *message.Directory) bool {
		hasZones := !slices.ContainsFunc(d.Nodes, func(n message.Node) bool { return n.Zone == "" })
		return hasZones && len(d.Registers.Next) == 0 && d.Registers.Layout().Equal(ring.WantedLayout(d))
	}).Registers
	time.Sleep(3 * time.Second) // all nodes learn of it
	c.Kill(0, 3)
	time.Sleep(detectorSettles)

	for address := range uint64(replicaTestRegisters) {
		c.stranded = message.RegisterID{Address: address}
		chosen := ring.Replicas(ring.Shard(c.stranded), c.config.Members, message.RegisterLayout{Replicas: 3})
		alive := slices.DeleteFunc(chosen, func(m message.Member) bool { return m.Node%3 == 0 })
		if len(alive) == 1 {
			c.survivor = alive[0].Node
			return c
		}
	}
	t.Fatal("an old client would reach every register")
	return c
}

// detectorSettles is enough for every node to see a change in the others, and for a detour configuration to expire.
const detectorSettles = 30 * time.Second

func (c zoneOutage) ask(to message.NodeID, epoch uint64, m *message.Message) *message.Message {
	m.Source, m.Target, m.Final = message.NoNode, to, to
	m.SetRegister(c.stranded)
	m.SetReplica(epoch, 0)
	replies := make(chan *message.Message, 1)
	c.Nodes[to].Handle(m, func(a *message.Message) { replies <- a })
	return <-replies
}

func (c zoneOutage) get(from message.NodeID, epoch uint64) *message.Message {
	return c.ask(from, epoch, &message.Message{Op: message.REGGET, Size: 100})
}

// expectRedirect checks that a node refuses a read, and offers a newer configuration with these members.
func (c zoneOutage) expectRedirect(from message.NodeID, epoch uint64, want ...message.NodeID) (detour message.Registers) {
	c.T.Helper()
	a := c.get(from, epoch)
	if a.Status != message.Stale || json.Unmarshal(a.Data, &detour) != nil || detour.Epoch <= epoch {
		c.T.Fatalf("node %s in epoch %d: got %v with %s, want a newer configuration", from, epoch, a.Status, a.Data)
	}
	if !slices.EqualFunc(detour.Members, want, func(m message.Member, n message.NodeID) bool { return m.Node == n }) {
		c.T.Fatalf("node %s offers the members %v, want %v", from, detour.Members, want)
	}
	return detour
}

// QUORUM9
func TestOldClientsAreRedirectedAroundAZone(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newZoneOutage(t, message.LatestFormat)
		detour := c.expectRedirect(c.survivor, c.config.Epoch, 1, 2, 4, 5)

		// Each member stands for a whole quorum, whether it is a replica or not.
		for i, m := range detour.Members {
			value := "through node " + m.Node.String()
			put := &message.Message{Op: message.REGPUT, Value: uint64(2 + i), Data: []byte(value)}
			check(t, c.ask(m.Node, detour.Epoch, put).Err())
			if got := ok(c.Heap().ReadRegister(c.ctx, c.stranded.Address))(t); string(got.Value) != value {
				t.Errorf("a current client reads %q, want %q", got.Value, value)
			}
			for _, other := range detour.Members {
				if got := c.get(other.Node, detour.Epoch); string(got.Data) != value {
					t.Errorf("node %s returns %q, %v; want %q", other.Node, got.Data, got.Err(), value)
				}
			}
		}

		c.Restart(0)
		c.Restart(3)
		time.Sleep(detectorSettles)
		detour = c.expectRedirect(1, detour.Epoch, 0, 1, 2, 3, 4, 5)

		// A node that hears nobody must not make itself the only member.
		c.Isolate(1, true)
		time.Sleep(detectorSettles)
		c.expectRedirect(1, detour.Epoch, 0, 1, 2, 3, 4, 5)
	})
}

// A cluster of format 8 may have nodes that would refuse a detour configuration.
func TestOldClientsAreToldToUpgrade(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newZoneOutage(t, message.ZonesFormat)
		recovery := message.New(message.REGRECOVER)
		recovery.Value = c.config.Epoch
		recovery.Data = message.JSON([]message.NodeID{1, 2, 4, 5})

		for what, err := range map[string]error{
			"a read":     c.get(c.survivor, c.config.Epoch).Err(),
			"a write":    c.ask(c.survivor, c.config.Epoch, message.New(message.REGTAG)).Err(),
			"a recovery": ok(c.Dial(1).Forward(c.ctx, 0, recovery))(t).Err(),
		} {
			if message.CodeOf(err) != message.Forbidden || !strings.HasPrefix(err.Error(), "upgrade this dmalloc client") {
				t.Errorf("%s got %v, want the advice to upgrade", what, err)
			}
		}
		if got := ok(c.Heap().Decided(c.ctx))(t).Registers.Epoch; got != c.config.Epoch {
			t.Errorf("the register epoch is %d, want %d", got, c.config.Epoch)
		}
		c.expect("new")
	})
}

// A client that knows sites always gets the true configuration.
func TestCurrentClientsGetNoDetours(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newZoneOutage(t, message.LatestFormat)
		got := ok(c.Dial(1).RegisterMembers(c.ctx))(t)
		if got.Epoch != c.config.Epoch || len(got.Members) != 6 {
			t.Errorf("got epoch %d with the members %v, want epoch %d with all nodes", got.Epoch, got.Members, c.config.Epoch)
		}
	})
}
