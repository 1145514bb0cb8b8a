package node

import (
	"crypto/tls"
	"fmt"
	"slices"

	"dmalloc/client"
	"dmalloc/internal/core/cluster/founding"
	"dmalloc/internal/server/observe/observer"
	"dmalloc/internal/server/web"
	_ "dmalloc/internal/server/web/features" // registers the routes
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// directorySince returns the directory for package web. It first refreshes a cached one that is known to be stale: the node has
// just started and still has the cluster's first directory, or the caller has seen a later restore or recovery. generations is
// the sum of the companies' generations that the caller knows, which grows with each of those.
func (n *Node) directorySince(generations uint64) *message.Directory {
	if !n.startRecorded() || n.directory.Load().Generations() < generations {
		n.refreshDirectory()
	}
	return n.directory.Load()
}

// openWeb serves HTTP, if the node has a listener for it.
func (n *Node) openWeb() (err error) {
	if n.cfg.HTTP == nil {
		return nil
	}

	// The host names under which clients may address this node.
	names := slices.Clone(n.cfg.Hosts)
	for _, f := range n.cfg.Founders {
		names = append(names, founding.HostOf(f.Address))
	}
	var secure *tls.Config
	var certified func() []string
	if n.cfg.Certs != nil {
		secure = n.cfg.Certs.Server()
		certified = n.cfg.Certs.HostNames
	}

	// The observer is a second client, with connections of its own. Injected network faults do not affect clients, so it sees
	// the whole cluster even while this node is partitioned.
	outside, err := observer.New(host{n}, n.control, transport.Config{
		TLS:   client.Options{Certs: n.cfg.Certs}.TLS(),
		Guard: n.cfg.Guard,
		Dial:  n.cfg.Dial,
	})
	if err != nil {
		return fmt.Errorf("serve HTTP: %w", err)
	}
	n.tasks.Go(func() {
		<-n.ctx.Done()
		_ = outside.Close()
	})

	n.web, err = web.New(web.Config{
		Node:        n.cfg.ID,
		Cluster:     n.cfg.Settings.Cluster,
		FirstFormat: n.cfg.Settings.Version,

		// Where it listens, and who may call it.
		Listener:   n.cfg.HTTP,
		Messages:   n.cfg.Listener,
		Names:      names,
		Certified:  certified,
		PublicURLs: n.cfg.PublicURLs,
		TLS:        secure,
		Tokens:     n.cfg.Tokens,
		OwnerOnly:  !n.cfg.Insecure,
		Origins:    n.cfg.Origins,
		Debug:      n.cfg.Debug,

		// How it reaches the cluster.
		Heap:      web.Client{Heap: n.heap},
		Observer:  web.Client{Heap: outside.Heap},
		Control:   n.control,
		Graph:     outside.Graph,
		Directory: n.directorySince,
		BegunBy:   n.generationsBegunBy,

		// What it needs of this node.
		Ready:           n.unready, // returns nil if the node is ready, and otherwise the reason
		UnderReplicated: n.underReplicated,
		Metrics:         n.addMetrics,
		DropReply:       n.dropsReply,
		OnChange:        func() { n.changedByOthers.Store(true) },
		Audit:           n.audit,
		Spool:           n.resources.NewSpoolBudget(),
		Allowance:       n.latency.Allowance,
		Report: func(err error, stack []byte) {
			n.cfg.Log.Error("HTTP request failed", "error", err, "stack", string(stack))
		},
	})
	if err != nil {
		return fmt.Errorf("serve HTTP: %w", err)
	}

	n.tasks.Go(func() {
		if err := n.web.Serve(); err != nil && n.ctx.Err() == nil {
			n.fail(fmt.Errorf("serve HTTP: %w", err))
		}
	})
	return nil
}

// SetTokens replaces Config.Tokens. The node must serve HTTP.
func (n *Node) SetTokens(tokens [][]byte) error { return n.web.SetTokens(tokens) }
