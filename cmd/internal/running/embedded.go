package running

import (
	"context"
	"log/slog"
	"net"
	"os"
	"path/filepath"

	"dmalloc/client"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/launcher"
	"dmalloc/message"
	"dmalloc/node"
)

// StartEmbeddedNode starts a one-node cluster in this process. It stores its files under the directory parent. The function end
// stops the node and deletes them.
func StartEmbeddedNode(ctx context.Context, parent string) (_ *client.Heap, end func(), err error) {
	dir, err := os.MkdirTemp(parent, "dmalloc-bench-")
	if err != nil {
		return nil, nil, err
	}
	var started *node.Node
	stop := func() {
		if started != nil {
			started.Close()
		}
		_ = os.RemoveAll(dir)
	}
	defer func() {
		if err != nil {
			stop()
		}
	}()

	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, nil, err
	}
	httpListener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		_ = listener.Close()
		return nil, nil, err
	}

	// No launcher fills in the defaults here, so every setting is spelled out.
	s := message.Settings{
		Version:          message.LatestFormat,
		Nodes:            1,
		Replicas:         1,
		RegisterReplicas: 1,
		Memory:           launcher.DefaultMemory,
		Acks:             launcher.DefaultAcks,
		Tick:             launcher.DefaultTick,
		Election:         launcher.DefaultElection,
		Heartbeat:        launcher.DefaultHeartbeat,
		LogShards:        launcher.DefaultLogShards,
		Executors:        launcher.DefaultExecutors,
		Cluster:          "00000000000000b1", // the cluster's ID
		Packed:           true,               // companies are filled one after another
	}
	s.Companies = ring.Companies(s.Nodes, s.Memory)

	started, err = node.Start(node.Config{
		Settings: s,
		Hosts:    []string{"localhost"},
		Dir:      filepath.Join(dir, "0"),
		Listener: listener,
		HTTP:     httpListener,
		Log:      slog.New(slog.DiscardHandler),
	})
	if err != nil {
		return nil, nil, err
	}
	if err := started.Ready(ctx); err != nil {
		return nil, nil, err
	}
	return started.Heap(), stop, nil
}
