package node

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/VictoriaMetrics/metrics"

	"dmalloc/client"
	"dmalloc/internal/core/cluster/directory"
	"dmalloc/internal/core/cluster/founding"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/observe/observer"
	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/documents"
	"dmalloc/internal/server/web/features"
	"dmalloc/internal/server/web/tables"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// directorySince is web.Config.Directory. A node that has just started still has the cluster's first directory.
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

	names := slices.Clone(n.cfg.Hosts)
	for _, f := range n.cfg.Founders {
		names = append(names, founding.HostOf(f.Address))
	}
	var secure *tls.Config
	if n.cfg.Certs != nil {
		// The node also answers to the names in its certificate.
		secure = n.cfg.Certs.Server()
		names = append(names, secure.Certificates[0].Leaf.DNSNames...)
	}

	// The observer sees the cluster as a client does, over connections of its own.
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
		PublicURLs: n.cfg.PublicURLs,
		TLS:        secure,
		Tokens:     n.cfg.Tokens,
		Origins:    n.cfg.Origins,
		Debug:      n.cfg.Debug,

		// How it reaches the cluster.
		Heap:      webHeap{n.heap},
		Observer:  webHeap{outside.Heap},
		Control:   n.control,
		Graph:     outside.Graph,
		Directory: n.directorySince,

		// What it needs of this node.
		Ready:           n.unready,
		UnderReplicated: n.underReplicated,
		Metrics:         n.writeMetrics,
		DropReply:       n.dropsReply,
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

// webHeap is the node's client as package web sees it.
type webHeap struct{ *client.Heap }

var _ features.Heap = webHeap{}

func (w webHeap) Idempotent(id message.ClientID, a client.Attempt) web.Heap {
	return webHeap{w.IdempotentAttempt(id, a)}
}

func (w webHeap) Watch(ctx context.Context, seen []client.Seen) (documents.DocumentWatch, error) {
	d, err := w.Heap.OpenDocuments(ctx, seen)
	if err != nil { // a nil *DocumentWatch would make a non-nil interface
		return nil, err
	}
	return d, nil
}

func (w webHeap) WatchKeys(ctx context.Context, table string, o client.WatchOptions) (tables.TableWatch, error) {
	t, err := w.Heap.OpenTableWatch(ctx, table, o)
	if err != nil {
		return nil, err
	}
	return t, nil
}

// counters collects the counters of other packages, for STATS.
func (n *Node) counters() []message.Counter {
	out := []message.Counter{
		{Name: "raft_batches_refused", Value: n.inbox.Refused.Load()},
		{Name: "malformed_requests", Value: n.stats.Refused.Load()},
	}
	out = append(out, n.owners.Traffic()...)
	out = append(out, n.owners.Syncs()...)
	out = append(out, n.services.Counters()...)
	out = append(out, n.keeper.Counters()...)
	out = append(out, n.members.Counters()...)
	return append(out, n.transport.Stats()...)
}

// writeMetrics writes this node's samples in the Prometheus text format, unordered. exposition.Families groups them and adds help and
// types.
func (n *Node) writeMetrics(w io.Writer) {
	n.stats.WritePrometheus(w)
	for _, c := range n.counters() {
		fmt.Fprintf(w, "dmalloc_%s_total %d\n", c.Name, c.Value)
		if c.Name == "transport_connections_open" { // really a gauge; the _total name above is kept for existing dashboards
			fmt.Fprintf(w, "dmalloc_%s %d\n", c.Name, c.Value)
		}
	}
	for _, g := range n.keeper.Gauges() {
		fmt.Fprintf(w, "dmalloc_%s %d\n", g.Name, g.Value)
	}
	for _, g := range n.services.Gauges() {
		fmt.Fprintf(w, "dmalloc_%s %d\n", g.Name, g.Value)
	}

	one, two := n.keeper.Reads()
	if one+two > 0 {
		fmt.Fprintf(w, "dmalloc_register_reads_one_round_ratio %g\n", float64(one)/float64(one+two))
	}
	fmt.Fprintf(w, "dmalloc_jobs_running %d\n", n.jobs.Running())
	fmt.Fprintf(w, "dmalloc_replicas_resting %d\n", n.owners.IdleReplicas())

	s := n.Status()
	fmt.Fprintf(w, "dmalloc_election_timeout_seconds %g\n", n.owners.ElectionTimeout().Seconds())
	writeDetectorMetrics(w, s.Detector)

	if n.cfg.Certs != nil {
		usable := 1 // 0: expired, or replaced by invalid files
		if n.cfg.Certs.Problem() != nil {
			usable = 0
		}
		fmt.Fprintf(w, "dmalloc_certificate_expires_seconds %d\ndmalloc_certificate_usable %d\n", n.cfg.Certs.Expires().Unix(), usable)
	}
	if all := n.directory.Load().Snapshots; len(all) > 0 {
		fmt.Fprintf(w, "dmalloc_snapshots %d\ndmalloc_snapshot_newest_seconds %d\n", len(all), n.directory.Load().NewestSnapshotMS()/1000)
	}

	n.writePlacementMetrics(w)
	writeMemoryMetrics(w, *s.MemoryUse)
	if s.DiskTotal > 0 {
		fmt.Fprintf(w, "dmalloc_disk_free_bytes %d\ndmalloc_disk_size_bytes %d\n", s.DiskFree, s.DiskTotal)
	}

	fmt.Fprintf(w, "dmalloc_boot %d\ndmalloc_build_info{version=%q} 1\n", s.Boot, s.Version)
	fmt.Fprintf(w, "dmalloc_data_format %d\ndmalloc_data_format_supported %d\n", n.directory.Load().Format(), directory.Latest)

	for _, r := range s.Replicas {
		writeReplicaMetrics(w, n.cfg.ID, r)
	}
	for _, r := range n.owners.Replicas() {
		writeRetryWindows(w, r)
	}
	metrics.WriteProcessMetrics(w)
}

func writeDetectorMetrics(w io.Writer, peers []message.PeerState) {
	for _, p := range peers {
		if p.RoundTripUS > 0 {
			fmt.Fprintf(w, "dmalloc_peer_round_trip_seconds{node=\"%s\"} %g\n", p.Node, float64(p.RoundTripUS)/1e6)
		}
		for _, state := range []string{"alive", "suspect", "dead"} {
			fmt.Fprintf(w, "dmalloc_detector{node=\"%s\",state=%q} %d\n", p.Node, state, oneIf(p.State == state))
		}
	}
}

func writeReplicaMetrics(w io.Writer, self message.NodeID, r message.ReplicaStatus) {
	known := r.Leader != nil
	gauges := map[string]uint64{
		"leads":          oneIf(known && *r.Leader == self),
		"leader_known":   oneIf(known),
		"term":           r.Term,
		"applied_index":  r.Applied,
		"used_bytes":     r.Used,
		"capacity_bytes": r.Capacity,
		"allocations":    r.Count,
		"resident_bytes": r.Bytes,
	}
	for name, v := range gauges {
		fmt.Fprintf(w, "dmalloc_company_%s{company=\"%s\"} %d\n", name, r.Company, v)
	}
}

// writeRetryWindows writes for how long a company recognizes retries, and idempotency keys.
func writeRetryWindows(w io.Writer, r *owner.Replica) {
	var replies, keys uint64
	known := false
	r.View(func(m owner.Machine) { replies, keys, known = m.RetryWindows() })
	if known {
		fmt.Fprintf(w, "dmalloc_company_retry_window_seconds{company=\"%s\"} %g\n", r.ID, float64(replies)/1000)
		fmt.Fprintf(w, "dmalloc_company_key_window_seconds{company=\"%s\"} %g\n", r.ID, float64(keys)/1000)
	}
}

// oneIf returns the value of a gauge for a condition.
func oneIf(b bool) uint64 {
	if b {
		return 1
	}
	return 0
}

func parseClusterID(hex string) uint64 {
	n, _ := strconv.ParseUint(hex, 16, 64) // owner.Open rejects an invalid ID
	return n
}
