package harness

import (
	"context"
	"time"

	"dmalloc/client"
	"dmalloc/cmd/dmalloc-bench/internal/peer"
	"dmalloc/cmd/dmalloc-bench/internal/scale"
	"dmalloc/internal/lab/bench"
	"dmalloc/internal/lab/bench/rig"
)

const (
	scaleConns         = 8               // connections that operations in flight share
	minIdleMeasurement = 3 * time.Second // minimum time for which an idle cluster is measured
	fillers            = 256             // allocations in flight
)

// Scaling implements scale.Bench with real processes.
type Scaling struct {
	Programs
	Warmup time.Duration
	Length time.Duration

	cluster rig.Cluster
	empty   usage // the reading when nothing was allocated
	live    int   // allocations that Fill has made
}

// Open starts a cluster.
func (s *Scaling) Open(ctx context.Context, shape scale.Shape) (err error) {
	s.live = 0
	s.cluster, err = s.start(ctx, Shape{Nodes: shape.Nodes, Companies: shape.Companies, Replicas: shape.Replicas})
	if err != nil {
		return err
	}
	s.empty, err = s.readUsage(ctx)
	if err != nil {
		s.Close()
	}
	return err
}

// Close stops the cluster.
func (s *Scaling) Close() {
	if s.cluster != nil {
		s.cluster.Close()
		s.cluster = nil
	}
}

// MeasureIdle measures the resource use of the idle cluster.
func (s *Scaling) MeasureIdle(ctx context.Context) (scale.Idle, error) {
	if err := rig.Pause(ctx, idleAfter); err != nil {
		return scale.Idle{}, err
	}

	from, err := s.readUsage(ctx)
	if err != nil {
		return scale.Idle{}, err
	}
	cpu, err := cpuPercent(ctx, processes(s.cluster), max(minIdleMeasurement, 2*s.Length))
	if err != nil {
		return scale.Idle{}, err
	}
	to, err := s.readUsage(ctx)
	if err != nil {
		return scale.Idle{}, err
	}

	seconds := to.at.Sub(from.at).Seconds()
	return scale.Idle{
		CPU:      cpu,
		Disk:     float64(diskUse(s.cluster.Dirs())),
		Frames:   float64(to.frames-from.frames) / seconds,
		Bytes:    float64(to.bytes-from.bytes) / seconds,
		Resident: float64(to.resident) / float64(to.nodes),
	}, nil
}

// Fill allocates until the number of allocations is live, and returns the memory per allocation and replica.
func (s *Scaling) Fill(ctx context.Context, live int) (scale.Memory, error) {
	var heaps []bench.Heap
	for _, n := range s.cluster.Directory().Present() {
		c, err := client.Dial(ctx, n.Address)
		if err != nil {
			return scale.Memory{}, err
		}
		defer c.Close()
		heaps = append(heaps, c)
	}

	if _, err := bench.Fill(ctx, heaps, fillers, live-s.live, 16); err != nil { // the missing allocations, of 16 bytes each
		return scale.Memory{}, err
	}
	s.live = live

	now, err := s.readUsage(ctx)
	if err != nil {
		return scale.Memory{}, err
	}
	copies := float64(live) * float64(s.cluster.Settings().Replicas)
	return scale.Memory{
		Counted:  rig.Grown(s.empty.counted, now.counted) / copies, // as the nodes themselves count it
		Resident: rig.Grown(s.empty.resident, now.resident) / copies,
	}, nil
}

// Measure runs one task in a client process, and measures the resources that the nodes use for it.
func (s *Scaling) Measure(ctx context.Context, t scale.Task) (scale.Sample, error) {
	from, err := s.readUsage(ctx)
	if err != nil {
		return scale.Sample{}, err
	}
	r, err := s.client(ctx, peer.Order{
		Peer:        peer.Heap,
		Work:        t.Work,
		Addresses:   addresses(s.cluster),
		Size:        t.Size,
		Connections: min(scaleConns, t.InFlight),
		InFlight:    t.InFlight,
		Warmup:      s.Warmup,
		Length:      s.Length,
	})
	if err != nil {
		return scale.Sample{}, err
	}

	used, err := processorTime(processes(s.cluster)) // before querying the nodes, which uses CPU time
	if err != nil {
		return scale.Sample{}, err
	}
	to, err := s.readUsage(ctx)
	if err != nil {
		return scale.Sample{}, err
	}

	sample := scale.Sample{
		PerSecond: r.PerSecond,
		P50:       r.P50,
		P99:       r.P99,
		Errors:    r.Errors,
		Error:     r.Error,
	}
	// Divide what the nodes have used by their own count of operations (done), which includes the warm-up. changes counts the
	// operations that needed a log entry.
	operations := float64(to.done - from.done)
	if t.Work == scale.Pair {
		operations /= 2 // the nodes count the malloc and the free separately
	}
	if operations > 0 {
		sample.CPU = float64((used - from.cpu).Microseconds()) / operations
		sample.Frames = float64(to.frames-from.frames) / operations
	}
	entries := float64(to.entries - from.entries)
	if entries > 0 && t.Work != "read" { // reads do not go through the log
		sample.PerEntry = float64(to.changes-from.changes) / entries
	}
	return sample, nil
}
