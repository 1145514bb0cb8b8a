package node

import (
	"fmt"
	"io"

	"github.com/VictoriaMetrics/metrics"

	"dmalloc/client"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/web"
	"dmalloc/message"
)

// counters collects the counters of other packages, for STATS.
func (n *Node) counters() []message.Counter {
	out := []message.Counter{
		{Name: "raft_batches_refused", Value: n.inbox.Refused.Load()},
		{Name: "malformed_requests", Value: n.stats.Refused.Load()},
	}
	out = append(out, n.owners.Traffic()...)
	out = append(out, n.owners.Syncs()...)
	out = append(out, n.services.Counters()...)
	out = append(out, n.registers.Replica().Counters()...)
	out = append(out, n.members.Counters()...)
	return append(out, n.transport.Stats()...)
}

// writeMetrics writes this node's samples in the Prometheus text format, unordered. exposition.Families groups them and adds help and
// types.
func (n *Node) writeMetrics(w io.Writer) {
	n.stats.WritePrometheus(w)
	for _, c := range n.counters() {
		suffix := "_total"
		if c.Name == "transport_connections_open" { // a gauge, which STATS reports among the counters
			suffix = ""
		}
		fmt.Fprintf(w, "dmalloc_%s%s %d\n", c.Name, suffix, c.Value)
	}
	for _, g := range n.registers.Replica().Gauges() {
		fmt.Fprintf(w, "dmalloc_%s %d\n", g.Name, g.Value)
	}
	for _, g := range n.services.Gauges() {
		fmt.Fprintf(w, "dmalloc_%s %d\n", g.Name, g.Value)
	}

	oneRound, twoRounds := n.registers.Replica().Reads() // the register reads that clients have reported
	if oneRound+twoRounds > 0 {
		fmt.Fprintf(w, "dmalloc_register_reads_one_round_ratio %g\n", float64(oneRound)/float64(oneRound+twoRounds))
	}
	fmt.Fprintf(w, "dmalloc_jobs_running %d\n", n.jobs.Running())
	fmt.Fprintf(w, "dmalloc_replicas_resting %d\n", n.owners.IdleReplicas())

	s := n.Status()
	fmt.Fprintf(w, "dmalloc_election_timeout_seconds %g\n", n.owners.ElectionTimeout().Seconds())
	writeDetectorMetrics(w, s.Detector)
	n.stats.Repairs.WritePrometheus(w, s.Repairs)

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
	fmt.Fprintf(w, "dmalloc_data_format %d\ndmalloc_data_format_supported %d\n", n.directory.Load().Format(), message.LatestFormat)

	writeLeadership(w, n.directory.Load(), s)
	for _, r := range s.Replicas {
		writeReplicaMetrics(w, r)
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

// writeLeadership writes for every company, including the directory, whether the node leads it. If only owners did so, a company
// would have no series once they are all down, and no alert could name it. The other metrics of a company come from its owners
// alone, to keep their number small.
func writeLeadership(w io.Writer, d *message.Directory, s message.NodeStatus) {
	leads := map[message.CompanyID]bool{}
	for _, r := range s.Replicas {
		leads[r.Company] = r.Leader != nil && *r.Leader == s.ID
	}
	for _, c := range d.Companies {
		fmt.Fprintf(w, "dmalloc_company_leads{company=\"%s\"} %d\n", c.ID, oneIf(leads[c.ID]))
	}
}

func writeReplicaMetrics(w io.Writer, r message.ReplicaStatus) {
	gauges := map[string]uint64{
		"leader_known":   oneIf(r.Leader != nil),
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
	var repliesMS, keysMS uint64
	if r.View(func(m owner.Machine) { repliesMS, keysMS = m.RetryWindows() }) != nil {
		return // the replica is under repair, and a window of 0 would raise an alert
	}
	fmt.Fprintf(w, "dmalloc_company_retry_window_seconds{company=\"%s\"} %g\n", r.ID, float64(repliesMS)/1000)
	fmt.Fprintf(w, "dmalloc_company_key_window_seconds{company=\"%s\"} %g\n", r.ID, float64(keysMS)/1000)
}

// oneIf returns the value of a gauge for a condition.
func oneIf(b bool) uint64 {
	if b {
		return 1
	}
	return 0
}

// writePlacementMetrics writes the numbers of planned moves, of under-replicated companies, of register shards without a quorum,
// and of the missing owners of each company that this node leads.
func (n *Node) writePlacementMetrics(w io.Writer) {
	fmt.Fprintf(w, "dmalloc_moves_total %d\n", n.stats.MovesPlanned.Load())
	fmt.Fprintf(w, "dmalloc_companies_under_replicated %d\n", len(n.underReplicated()))
	d := n.directory.Load()
	fmt.Fprintf(w, "dmalloc_register_shards_unavailable %d\n", health.ShardsWithoutQuorum(d, n.deadOrUnknown))
	for _, r := range n.owners.Replicas() {
		if d.Company(r.ID) == nil || !r.Leads() {
			continue
		}
		fmt.Fprintf(w, "dmalloc_company_missing_owners{company=\"%s\"} %d\n", r.ID, client.Lacking(d, r.ID, n.notDead))
	}
}

// underReplicated lists the companies, including the directory, that have too few live owners in this node's view. They keep
// serving as long as they have a majority.
func (n *Node) underReplicated() (all []web.UnderReplicated) {
	d := n.directory.Load()
	for i := range d.Companies {
		id := d.Companies[i].ID
		if lacks := client.Lacking(d, id, n.notDead); lacks > 0 {
			all = append(all, web.UnderReplicated{Company: id, Missing: lacks})
		}
	}
	return all
}
