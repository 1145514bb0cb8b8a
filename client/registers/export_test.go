package registers

import (
	"dmalloc/client/internal/rpc"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// WriterID returns the writer ID in this client's tags.
func (rc RegisterClient) WriterID() message.ClientID { return rc.shared.writer }

// offline is a Backend and a Transport whose nodes never answer, so a test delivers the replies itself.
type offline struct {
	Backend
	dir *message.Directory
}

func (o offline) Directory() *message.Directory                                     { return o.dir }
func (offline) Tracer() func(rpc.Event)                                             { return nil }
func (offline) Ask(message.NodeID, *message.Message, transport.Sink, uint64) uint64 { return 0 }
func (offline) Forget(uint64)                                                       {}

// offlineClient returns a client of a cluster in which each of the nodes replicates every register.
func offlineClient(nodes int) RegisterClient {
	o := offline{dir: ring.Plan(message.Settings{Cluster: "00000000000000aa", Nodes: nodes, Replicas: 3, Memory: 1 << 20, RegisterReplicas: nodes}, nil)}
	rc := New(o, Config{Transport: o, Home: message.NoNode, Hedge: DefaultHedge})
	Learn(rc, o.dir.Registers)
	return rc
}
