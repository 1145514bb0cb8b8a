package registers

import (
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// WriterID returns the writer ID in this client's tags.
func (rc RegisterClient) WriterID() message.ClientID { return rc.shared.writer }

// offline is a carrier whose nodes never answer, so a test delivers the replies itself.
type offline struct{ rpc.Carrier }

func (offline) Ask(message.NodeID, *message.Message, transport.Sink, uint64) uint64 { return 0 }
func (offline) Forget(uint64)                                                       {}
func (offline) SetDirectory(*message.Directory)                                     {}

// offlineClient returns a client of a cluster in which each of the nodes replicates every register.
func offlineClient(nodes int) RegisterClient {
	d := ring.Plan(message.Settings{Cluster: "00000000000000aa", Nodes: nodes, Replicas: 3, Memory: 1 << 20, RegisterReplicas: nodes}, nil)
	return New(rpc.New(rpc.Config{Carrier: offline{}, Directory: d, Home: message.NoNode}), Config{})
}
