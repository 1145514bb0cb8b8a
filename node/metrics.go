package node

import (
	"dmalloc/client"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/observe/metrics"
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

// addMetrics adds this node's samples.
func (n *Node) addMetrics(out *metrics.Samples) {
	n.stats.AddMetrics(out)
	for _, c := range n.counters() {
		suffix := "_total"
		if c.Name == "transport_connections_open" { // a gauge, which STATS reports among the counters
			suffix = ""
		}
		out.Add("dmalloc_"+c.Name+suffix, c.Value)
	}
	for _, g := range n.registers.Replica().Gauges() {
		out.Add("dmalloc_"+g.Name, g.Value)
	}
	for _, g := range n.services.Gauges() {
		out.Add("dmalloc_"+g.Name, g.Value)
	}

	oneRound, twoRounds := n.registers.Replica().Reads() // the register reads that clients have reported
	if oneRound+twoRounds > 0 {
		out.Add("dmalloc_register_reads_one_round_ratio", float64(oneRound)/float64(oneRound+twoRounds))
	}
	out.Add("dmalloc_jobs_running", n.jobs.Running())
	out.Add("dmalloc_replicas_resting", n.owners.IdleReplicas())

	s := n.Status()
	out.Add("dmalloc_election_timeout_seconds", n.owners.ElectionTimeout().Seconds())
	addDetectorMetrics(out, s.Detector)
	n.stats.Repairs.AddMetrics(out, s.Repairs)

	if n.cfg.Certs != nil {
		usable := 1 // 0: expired, or replaced by invalid files
		if n.cfg.Certs.Problem() != nil {
			usable = 0
		}
		out.Add("dmalloc_certificate_expires_seconds", n.cfg.Certs.Expires().Unix())
		out.Add("dmalloc_certificate_usable", usable)
	}
	if all := n.directory.Load().Snapshots; len(all) > 0 {
		out.Add("dmalloc_snapshots", len(all))
		out.Add("dmalloc_snapshot_newest_seconds", n.directory.Load().NewestSnapshotMS()/1000)
	}

	n.addPlacementMetrics(out)
	addMemoryMetrics(out, *s.MemoryUse)
	if s.DiskTotal > 0 {
		out.Add("dmalloc_disk_free_bytes", s.DiskFree)
		out.Add("dmalloc_disk_size_bytes", s.DiskTotal)
	}

	out.Add("dmalloc_boot", s.Boot)
	out.Add("dmalloc_build_info", 1, "version", s.Version)
	out.Add("dmalloc_data_format", n.directory.Load().Format())
	out.Add("dmalloc_data_format_supported", message.LatestFormat)

	addLeadership(out, n.directory.Load(), s)
	for _, r := range s.Replicas {
		addReplicaMetrics(out, r)
	}
	for _, r := range n.owners.Replicas() {
		addRetryWindows(out, r)
	}
}

func addDetectorMetrics(out *metrics.Samples, peers []message.PeerState) {
	for _, p := range peers {
		if p.RoundTripUS > 0 {
			out.Add("dmalloc_peer_round_trip_seconds", float64(p.RoundTripUS)/1e6, "node", p.Node.String())
		}
		for _, state := range []string{"alive", "suspect", "dead"} {
			out.Add("dmalloc_detector", oneIf(p.State == state), "node", p.Node.String(), "state", state)
		}
	}
}

// addLeadership adds for every company, including the directory, whether the node leads it. If only owners did so, a company
// would have no series once they are all down, and no alert could name it. The other metrics of a company come from its owners
// alone, to keep their number small.
func addLeadership(out *metrics.Samples, d *message.Directory, s message.NodeStatus) {
	leads := map[message.CompanyID]bool{}
	for _, r := range s.Replicas {
		leads[r.Company] = r.Leader != nil && *r.Leader == s.ID
	}
	for _, c := range d.Companies {
		out.Add("dmalloc_company_leads", oneIf(leads[c.ID]), "company", c.ID.String())
	}
}

func addReplicaMetrics(out *metrics.Samples, r message.ReplicaStatus) {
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
		out.Add("dmalloc_company_"+name, v, "company", r.Company.String())
	}
}

// addRetryWindows adds for how long a company recognizes retries, and idempotency keys.
func addRetryWindows(out *metrics.Samples, r *owner.Replica) {
	var repliesMS, keysMS uint64
	if r.View(func(m owner.Machine) { repliesMS, keysMS = m.RetryWindows() }) != nil {
		return // the replica is under repair, and a window of 0 would raise an alert
	}
	out.Add("dmalloc_company_retry_window_seconds", float64(repliesMS)/1000, "company", r.ID.String())
	out.Add("dmalloc_company_key_window_seconds", float64(keysMS)/1000, "company", r.ID.String())
}

// oneIf returns the value of a gauge for a condition.
func oneIf(b bool) uint64 {
	if b {
		return 1
	}
	return 0
}

// addPlacementMetrics adds the numbers of planned moves, of under-replicated companies, of register shards without a quorum,
// and of the missing owners of each company that this node leads.
func (n *Node) addPlacementMetrics(out *metrics.Samples) {
	out.Add("dmalloc_moves_total", n.stats.MovesPlanned.Load())
	out.Add("dmalloc_companies_under_replicated", len(n.underReplicated()))
	d := n.directory.Load()
	out.Add("dmalloc_register_shards_unavailable", health.ShardsWithoutQuorum(d, n.deadOrUnknown))
	for _, r := range n.owners.Replicas() {
		if d.Company(r.ID) == nil || !r.Leads() {
			continue
		}
		out.Add("dmalloc_company_missing_owners", client.Lacking(d, r.ID, n.notDead), "company", r.ID.String())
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
