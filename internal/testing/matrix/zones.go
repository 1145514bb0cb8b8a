package matrix

import (
	"context"
	"fmt"
	"slices"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/observe/health"
	"dmalloc/message"
)

// sites says where the nodes run, as far as the placement of replicas is concerned.
type sites struct {
	hosts    int
	zones    int // 0 if the nodes have none
	together int // nodes with consecutive IDs on one host

	moved map[message.NodeID]message.Site // takes effect at a node's next start
}

// initial returns the site at which a node first starts.
func (s sites) initial(id int) message.Site {
	host := id / s.together % s.hosts
	site := message.Site{Host: fmt.Sprint("host", host)}
	if s.zones > 0 {
		site.Zone = fmt.Sprint("zone", host%s.zones)
	}
	return site
}

// foundersZonesSince is the first format whose settings list the founders' zones. No release wrote them for an older one.
const foundersZonesSince = 8

// found is the option that gives the cluster's initial nodes, its founders, their zones.
func (s sites) found(settings *message.Settings) {
	if s.zones <= 0 || settings.Version < foundersZonesSince {
		return
	}
	for id := range settings.Nodes {
		settings.Zones = append(settings.Zones, s.initial(id).Zone)
	}
}

// canLoseZone reports whether every quorum would survive the loss of one of three equal zones.
func canLoseZone(d *message.Directory) bool {
	enough := func(replicas int) bool {
		n := min(replicas, len(d.Present()))
		return n == 3 || n >= 5 // with 1, 2 or 4 replicas, one zone would have at least half of them
	}
	if !enough(ring.CompanyFactor(d)) || !enough(ring.RegisterFactor(d)) {
		return false
	}
	return !d.Chosen && !d.Settings.Signed && d.Settings.Acks != "all" // Chosen: a user has fixed the nodes of the registers
}

// loseZone cuts the power of a zone, and checks that all data stays available. A cluster that is not ready for that is first
// restarted in three zones, and must repair its placement.
func loseZone(r *run) {
	if r.zonesTolerated(r.ctx) != nil { // an error: the cluster cannot lose a zone yet
		for i, id := range r.running() {
			r.world.moved[id] = message.Site{Zone: fmt.Sprint("rack", i%3), Host: fmt.Sprint("machine", i%6)}
		}
		r.note("the nodes move to %v", r.world.moved)
		rollingRestart(r)
		r.await("wait for the repair of the placement", r.zonesTolerated)
	}

	d := r.directory()
	zone := d.Node(r.victims()[0]).Zone
	lost := slices.DeleteFunc(r.running(), func(id message.NodeID) bool { return d.Node(id).Zone != zone })
	r.fault("power failure of zone %s: nodes %v", zone, lost)
	r.PowerOff(r.dice, lost...)
	r.pass(election + r.lasts())
	r.expectBytes(r.archive.address, r.archive.data)
	r.snapshot() // it needs a quorum of the directory, of every company and of the registers
	r.restart(lost...)
}

// zonesTolerated returns an error unless the nodes have several zones, and `status` says that any one may fail.
func (r *run) zonesTolerated(ctx context.Context) error {
	nodes := r.directory().Present()
	withoutZone := countOf(nodes, func(n message.Node) bool { return n.Zone == "" })
	inOtherZones := countOf(nodes, func(n message.Node) bool { return n.Zone != nodes[0].Zone })
	if withoutZone > 0 || inOtherZones == 0 {
		return fmt.Errorf("the nodes are not in several zones: %+v", nodes)
	}

	s, err := r.admin.Status(ctx)
	if err == nil && (s.State != health.Healthy || len(s.Cluster.CannotLose) > 0) {
		return fmt.Errorf("%s; cannot lose %+v", s.Verdict, s.Cluster.CannotLose)
	}
	return err
}
