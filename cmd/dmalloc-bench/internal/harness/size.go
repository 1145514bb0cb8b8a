package harness

import (
	"bufio"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/cmd/dmalloc-bench/internal/scale"
	"dmalloc/internal/lab/bench"
	"dmalloc/internal/lab/bench/rig"
	"dmalloc/message"
)

const (
	quietCPU       = 30               // percent of a core; below it, the nodes do little more than serve the steadyWriter
	minQuietLimit  = 10 * time.Second // the shortest limit that measure passes to settle
	snapshotDelay  = 21               // in units of Sizing.Quiet; nodes take a Raft snapshot within 20 s of a bulk load
	settleInterval = 200 * time.Millisecond
)

// Sizing measures how the cost of operations grows with the amount of data. It runs the steps of package scale, such as a load,
// a restart and a backup, on clusters of real processes. Meanwhile a steadyWriter shows how each step affects other clients.
type Sizing struct {
	Programs
	Quiet    time.Duration // how long the nodes must be quiet before the next step
	Progress func(d scale.Dataset, c scale.Cost)
}

// Measure runs the steps on a tenth of a data set and on all of it, each in a new cluster with the same settings.
func (s *Sizing) Measure(ctx context.Context, d scale.Dataset) (r scale.SizeResult, err error) {
	r.Dataset = d
	r.Tenth, err = s.run(ctx, d.Tenth(), d.Memory())
	if err == nil {
		r.Full, err = s.run(ctx, d, d.Memory())
	}
	return r, err
}

// sizeRun is a cluster with one data set.
type sizeRun struct {
	*Sizing
	cluster rig.Cluster
	dir     string
	entry   string // address of a node that is never killed
	writer  *steadyWriter
}

// run starts a cluster, runs the steps on data set d, and returns their costs up to the first step that fails. It returns an
// error only if it cannot start, or if ctx ends.
func (s *Sizing) run(ctx context.Context, d scale.Dataset, memory uint64) (costs []scale.Cost, err error) {
	dir, remove, err := s.tempDir()
	if err != nil {
		return nil, err
	}
	defer remove()

	r := sizeRun{Sizing: s, dir: dir}
	if err := writeDataset(filepath.Join(r.dir, scale.InputFile), d); err != nil {
		return nil, err
	}
	r.cluster, err = s.start(ctx, Shape{Nodes: 3, Memory: memory, Data: filepath.Join(r.dir, "data")})
	if err != nil {
		return nil, err
	}
	defer r.cluster.Close()

	// The steps kill the leader of the first company, so the clients connect to the next node.
	victim, err := bench.Leader(ctx, r.cluster.Heap(), message.CompanyID(1).Base())
	if err != nil {
		return nil, err
	}
	r.entry = addresses(r.cluster)[(victim+1)%3]
	r.writer, err = newSteadyWriter(ctx, r.entry)
	if err != nil {
		return nil, err
	}
	defer r.writer.conn.Close()

	for _, step := range d.Steps(victim) {
		c := r.measure(ctx, step)
		if err := context.Cause(ctx); err != nil {
			return costs, err
		}
		costs = append(costs, c)
		s.Progress(d, c)
		if c.Failed != "" {
			break
		}
	}
	return costs, nil
}

// measure runs one step while the steady writer writes, and returns its cost, including the background work that follows it.
func (r *sizeRun) measure(ctx context.Context, step scale.Step) scale.Cost {
	c := scale.Cost{Step: step.Name}
	// meter adds the nodes' CPU time, I/O and memory to c, until it is stopped.
	stopMeter := meter(ctx, r.pids, &c)
	stopWriter := bench.InBackground(ctx, func(ctx context.Context) { c.Writer = r.writer.run(ctx) })

	begin := time.Now()
	_, err := r.dmalloc(ctx, r.dir, "shell", "--connect", r.entry, "--stop-on-error", "-c", step.Commands)
	end := time.Now()
	limit := max(minQuietLimit, 3*end.Sub(begin)) // how long settle waits for nodes that are busy, but move no data
	if err == nil {
		end, err = r.settle(ctx, limit)
	}
	stopWriter()

	// Wait for work that starts with a delay. Otherwise it would count toward different steps at different sizes.
	if err == nil && step.Lingers {
		err = rig.Pause(ctx, snapshotDelay*r.Quiet)
		if err == nil {
			_, err = r.settle(ctx, limit)
		}
	}
	stopMeter()

	if err == nil && step.Exports {
		err = compareFiles(filepath.Join(r.dir, scale.InputFile), filepath.Join(r.dir, scale.ExportFile))
	}
	if err != nil {
		c.Failed = strings.Join(strings.Fields(err.Error()), " ")
	}
	c.Seconds = end.Sub(begin).Seconds()
	c.Writer.Excused = step.Blocks // if the step blocks writes by design, the writer's errors are not failures
	return c
}

// pids returns the processes of the live nodes.
func (r *sizeRun) pids() []int {
	return slices.DeleteFunc(processes(r.cluster), func(pid int) bool { return pid == 0 })
}

// settle waits until the nodes have finished their background work, so that it counts toward the step that caused it. It returns
// the last time at which a replica was missing or moving. On a slow machine the writer alone may keep the nodes busy, so settle
// gives up when neither a replica nor a table's slots have moved for limit.
func (r *sizeRun) settle(ctx context.Context, limit time.Duration) (replicated time.Time, err error) {
	replicated = time.Now()
	quietSince := replicated
	lastSlotMove := replicated
	for time.Since(quietSince) < r.Quiet {
		sinceLastMove := min(time.Since(replicated), time.Since(lastSlotMove))
		if sinceLastMove >= limit {
			break
		}

		pids := r.pids()
		if len(pids) < len(r.cluster.Processes()) {
			return replicated, errors.New("a node has exited")
		}
		busy, err := cpuPercent(ctx, pids, min(r.Quiet, settleInterval))
		if err != nil {
			return replicated, err
		}

		// The quiet period starts again if slots or replicas are moving, or if the nodes are busy.
		companies, err := r.cluster.Heap().Companies(ctx)
		d, directoryErr := r.cluster.Heap().Decided(ctx) // the directory, read linearizably
		if err == nil && directoryErr == nil && slices.ContainsFunc(d.Tables, movesSlots) {
			lastSlotMove = time.Now()
			quietSince = time.Now()
		}
		if err != nil || slices.ContainsFunc(companies, isReplicating) {
			replicated = time.Now()
			quietSince = time.Now()
		} else if busy >= quietCPU {
			quietSince = time.Now()
		}
	}
	return replicated, nil
}

// movesSlots reports whether some of a table's slots are moving to another company.
func movesSlots(t message.Table) bool { return t.Move != nil }

// isReplicating reports whether a company has a replica that is moving or missing.
func isReplicating(c client.Company) bool { return len(c.Moves) > 0 || c.Missing > 0 }

// writeDataset creates a file of random data. For keys, it has the form that an export has.
func writeDataset(name string, d scale.Dataset) error {
	if d.Keys == 0 {
		return fill(name, d.Heap)
	}
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	defer f.Close()

	w := bufio.NewWriter(f)
	rng := rand.NewChaCha8([32]byte{1})
	value := make([]byte, base64.RawURLEncoding.DecodedLen(scale.ValueSize))
	fmt.Fprintln(w, "key,value")
	for i := range d.Keys {
		_, _ = rng.Read(value)
		value[0] = 0 // the text then starts with a letter, which an export does not have to escape
		fmt.Fprintf(w, "k%011d,%s\n", i, base64.RawURLEncoding.EncodeToString(value))
	}
	return errors.Join(w.Flush(), f.Sync())
}
