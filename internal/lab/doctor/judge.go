package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/plural"
	"dmalloc/internal/sys/graphviz"
	"dmalloc/message"
)

// Level is the severity of a finding.
type Level string

const (
	Pass Level = "PASS"
	Warn Level = "WARN"
	Fail Level = "FAIL"
)

// Finding is one line of the report.
type Finding struct {
	Check string `json:"check"`
	Level Level  `json:"level"`
	Says  string `json:"says"`         // what was found
	Do    string `json:"do,omitempty"` // advice; empty for Pass
}

// Facts are the measurements. A nil pointer or an empty list means that the measurement was not requested (DOCTOR3).
type Facts struct {
	Nodes          int    // number of nodes that will run on this machine
	Memory         uint64 // the --memory of each node; 0 if none was given
	Ports          []Port
	Disk           *Disk
	SnapshotStores []SnapshotStore
	Clock          *Clock
	Limits         *Limits
	Tools          []Tool
	Paging         *Paging
	Hosts          []Host
	HostErr        string // why the hostfile cannot be used
	Cluster        *Cluster

	Certificates *Certificates
}

// Port is an address that a node would listen on.
type Port struct {
	Address string
	Err     string // why listening failed
}

// Disk describes the data directory and its file system.
type Disk struct {
	Dir         string
	Err         string // why nothing can be written there
	Free, Total uint64
	Temporary   bool            // no --data was given, so Dir is the system's temporary directory
	InMemory    bool            // it is on tmpfs or ramfs
	Syncs       []time.Duration // how long each of a series of synced appends took
}

// SnapshotStore describes the snapshot store on a stopped node's disk.
type SnapshotStore struct {
	Dir       string
	Bytes     uint64
	Snapshots int
	Read      int    // snapshots checked before the time limit
	Damaged   int    // number of damaged chunks
	Err       string // why nothing could be read
	Broken    bool   // Err is due to a damaged chunk index
	Busy      bool   // the node is running, so the store was not checked
}

// Clock describes the behaviour of this machine's clock.
type Clock struct {
	Backwards int           // number of backward steps observed
	Drift     time.Duration // of the wall clock against the monotonic one, while the disk was measured
}

// Limits are the resources available to this process.
type Limits struct {
	Files  uint64 // open files
	Memory uint64 // bytes that are available; 0 if it is not known
	Cores  int

	// MemoryLimit is the machine's RAM, or the limit of this process's cgroup if that is less. Its Bytes are 0 if it is not known.
	MemoryLimit message.MemoryLimit

	// Threads are the limits on processes, which count each thread. There are none if the system sets or reports none.
	Threads []ThreadLimit
}

// ThreadLimit is a limit on processes and threads.
type ThreadLimit struct {
	Limit, Used uint64
	OfGroup     bool // it is that of a control group, and not the user's
}

// Tool is an optional external program.
type Tool struct {
	Name    string
	For     string // what the user needs it for
	Found   bool
	Problem *graphviz.Problem // why it does not work, although it was found
}

// Paging is the outcome of an attempt to create a userfaultfd, with which programs map shared memory. Err is empty if it worked.
type Paging struct{ Err string }

// Host is a line of the hostfile.
type Host struct {
	Name string
	Err  string // why dmalloc cannot be started there
}

// Cluster is the status that a running cluster reported.
type Cluster struct {
	Err      string                    // why the query failed
	Denied   bool                      // Err is about certificates or tokens
	Verdict  string                    // the cluster's one-line summary of its health
	State    string                    // as in package health, such as "healthy" or "degraded"
	Own      string                    // version of this program
	Versions map[message.NodeID]string // of each node
	Clocks   map[message.NodeID]Offset
	Warnings []string

	NodesHere    int // number of nodes that run on this machine
	Certificates []health.Expiry
}

// Offset is how far a node's clock is ahead of this machine's. Within is the uncertainty of that measurement.
type Offset struct{ Ahead, Within time.Duration }

// LittleDisk is the number of free bytes below which disk space counts as low.
const LittleDisk = 1 << 30

const (
	slowSync        = 20 * time.Millisecond  // a higher 99th percentile of fsync times gives a warning
	noDisk          = 64 << 20               // with fewer free bytes, the check fails
	nodeMemory      = 128 << 20              // bytes of memory that a nearly empty node uses
	defaultMemory   = 1 << 30                // launcher.DefaultMemory, which this package may not import
	nodeDisk        = 512 << 10              // the most disk space that such a node uses
	diskTimes       = 4                      // disk use relative to the data: a log of twice its size, and two snapshots
	logsDisk        = 512 << 20              // bytes: four uncompacted logs of two files each
	threadsBase     = 32                     // threads of the launcher and its host agent
	threadsPerNode  = 16                     // of a node under load, and those with which its host agent waits for it
	filesBase       = 256                    // open files needed regardless of the number of nodes
	filesPerNode    = 8                      // connections, logs and pipes that grow with the number of nodes
	maxClockOffset  = 500 * time.Millisecond // a larger offset between a node's clock and this machine's gives a warning
	maxNodesPerCore = 8
	maxClockStep    = 100 * time.Millisecond // a larger Clock.Drift gives a warning
)

// Judge evaluates the facts and returns the findings.
func Judge(f Facts) []Finding {
	checks := []func(Facts) []Finding{
		ports,
		disk,
		snapshotStores,
		clock,
		limits,
		paging,
		tools,
		hosts,
		certificates,
		cluster,
	}
	var out []Finding
	for _, check := range checks {
		out = append(out, check(f)...)
	}
	return out
}

// Worst returns the most severe level of the findings, or Pass if there are none.
func Worst(all []Finding) Level {
	worst := Pass
	for _, x := range all {
		switch x.Level {
		case Fail:
			return Fail
		case Warn:
			worst = Warn
		}
	}
	return worst
}

// finding builds a Finding. advice tells the user what to do, and format and args describe what was found.
func finding(check string, level Level, advice, format string, args ...any) Finding {
	return Finding{Check: check, Level: level, Says: fmt.Sprintf(format, args...), Do: advice}
}

// ports reports each port that is in use, or else that all are free.
func ports(f Facts) (out []Finding) {
	for _, p := range f.Ports {
		if p.Err != "" {
			const advice = "stop the process that uses the port, or choose other ports with --port and --http; " +
				"this is expected if your cluster is already running"
			out = append(out, finding("ports", Fail, advice, "cannot listen on %s: %s", p.Address, p.Err))
		}
	}

	if free := len(f.Ports); len(out) == 0 && free > 0 {
		which := f.Ports[0].Address
		if free > 1 {
			which += fmt.Sprintf(" and %d more", free-1)
		}
		out = append(out, finding("ports", Pass, "", "%d of %[1]d are free: %s", free, which))
	}
	return out
}

// disk checks that the data directory is writable and persistent, has enough free space, and syncs quickly.
func disk(f Facts) (out []Finding) {
	d := f.Disk
	if d == nil {
		return nil
	}
	if d.Err != "" {
		return []Finding{finding("data", Fail, "choose a writable directory with --data", "cannot use %s: %s", d.Dir, d.Err)}
	}

	where := d.Dir
	if d.Temporary {
		where += " (temporary; use --data DIR to check another directory)"
	}
	out = append(out, finding("data", Pass, "", "%s is writable", where))
	if d.InMemory && !d.Temporary {
		out = append(out, finding("data", Warn, "point --data to a directory on a disk",
			"%s is stored in memory (tmpfs or ramfs), so its data will be lost when the machine restarts", d.Dir))
	}

	if d.Total != 0 { // otherwise the file system did not report its size
		out = append(out, diskSpace(d.Free, max(f.Nodes, 1), f.Memory))
	}
	if len(d.Syncs) > 0 {
		out = append(out, syncLatency(d.Syncs))
	}
	return out
}

// diskSpace compares the free bytes with what an empty cluster needs, and with the --memory of a node.
func diskSpace(free uint64, nodes int, memory uint64) Finding {
	empty := uint64(nodes) * nodeDisk
	says := fmt.Sprintf("%s free; an empty cluster of %s needs %s, and each node can grow to %d times its data plus %s",
		message.RoughSize(free), plural.Count(nodes, "node"), message.RoughSize(empty), diskTimes, message.RoughSize(logsDisk))

	switch {
	case free < max(noDisk, empty):
		return finding("space", Fail, "free some disk space, or choose another file system", "%s", says)
	case free < LittleDisk || free < memory:
		const advice = "free some disk space: the write-ahead logs alone can grow to several times the data written"
		return finding("space", Warn, advice, "%s", says)
	}
	return finding("space", Pass, "", "%s", says)
}

// syncLatency warns if the 99th percentile of the fsync times is too high.
func syncLatency(syncs []time.Duration) Finding {
	p50, p99 := Quantile(syncs, 0.50), Quantile(syncs, 0.99)
	says := fmt.Sprintf("%d fsyncs of 4 KiB: p50 %s, p99 %s", len(syncs), round(p50), round(p99))
	if p99 > slowSync {
		const advice = "every change waits for an fsync: use a faster disk, or stop other programs that write to this one"
		return finding("fsync", Warn, advice, "%s; expected at most %v", says, slowSync)
	}
	return finding("fsync", Pass, "", "%s", says)
}

// Quantile returns the q-quantile of the durations, without interpolation.
func Quantile(all []time.Duration, q float64) time.Duration {
	if len(all) == 0 {
		return 0
	}
	all = slices.Sorted(slices.Values(all))
	return all[min(int(q*float64(len(all))), len(all)-1)]
}

func round(d time.Duration) time.Duration { return d.Round(10 * time.Microsecond) }

// clock checks that the monotonic clock does not go backwards, and that the wall clock does not jump.
func clock(f Facts) []Finding {
	c := f.Clock
	switch {
	case c == nil:
		return nil
	case c.Backwards > 0:
		const advice = "the system's monotonic clock is broken; timeouts and elections rely on it"
		return []Finding{finding("clock", Fail, advice, "the monotonic clock went backwards %d times", c.Backwards)}
	case max(c.Drift, -c.Drift) > maxClockStep:
		const advice = "the clock is being stepped; configure time synchronization to slew it instead"
		drift := c.Drift.Round(time.Millisecond)
		return []Finding{finding("clock", Warn, advice, "the wall clock moved by %v relative to the monotonic clock", drift)}
	}
	return []Finding{finding("clock", Pass, "", "the monotonic clock and the wall clock agree")}
}

// limits checks that the machine has enough file descriptors, threads, memory and cores for its nodes.
func limits(f Facts) (out []Finding) {
	l := f.Limits
	if l == nil {
		return nil
	}
	out = append(out, fileLimit(l.Files, f.Nodes), threadLimit(l.Threads, f.Nodes))
	if l.Memory > 0 {
		out = append(out, memoryLimit(l, f.Nodes))
	}
	// A running cluster reports by itself whether its --memory fits.
	if l.MemoryLimit.Bytes > 0 && (f.Memory > 0 || f.Cluster == nil) {
		out = append(out, heapLimit(l.MemoryLimit, max(f.Nodes, 1), f.Memory))
	}
	return append(out, coreCount(l.Cores, f.Nodes))
}

func fileLimit(limit uint64, nodes int) Finding {
	want := filesBase + filesPerNode*uint64(max(nodes, 1))
	advice := fmt.Sprintf("raise the limit: ulimit -n %d", want)
	switch {
	case limit < want/2:
		return finding("files", Fail, advice, "the open file limit is %d; required for %s: %d",
			limit, plural.Count(nodes, "node"), want)
	case limit < want:
		return finding("files", Warn, advice, "the open file limit is %d; required for %s: up to %d",
			limit, plural.Count(nodes, "node"), want)
	}
	return finding("files", Pass, "", "the open file limit is %d; required for %s: up to %d",
		limit, plural.Count(nodes, "node"), want)
}

// threadLimit judges the limit that leaves the fewest threads.
func threadLimit(all []ThreadLimit, nodes int) Finding {
	if len(all) == 0 {
		return finding("processes", Pass, "", "no limit on processes and threads was found")
	}
	free := func(l ThreadLimit) uint64 { return l.Limit - min(l.Used, l.Limit) }
	l := slices.MinFunc(all, func(a, b ThreadLimit) int { return cmp.Compare(free(a), free(b)) })
	want := threadsBase + threadsPerNode*uint64(max(nodes, 1))

	level := Warn
	advice := fmt.Sprintf("raise the limit: ulimit -u %d", l.Used+want)
	if l.OfGroup {
		advice = fmt.Sprintf("raise the control group's limit to %d, with TasksMax in systemd or --pids-limit in Docker", l.Used+want)
	}
	switch {
	case free(l) >= want:
		level, advice = Pass, ""
	case free(l) < want/2:
		level = Fail
	}
	return finding("processes", level, advice, "the limit on processes and threads is %d, of which %d are free; required for %s: up to %d",
		l.Limit, free(l), plural.Count(nodes, "node"), want)
}

// memoryLimit checks that the nodes can start.
func memoryLimit(l *Limits, nodes int) Finding {
	available := l.Memory
	if l.MemoryLimit.Cgroup {
		available = min(available, l.MemoryLimit.Bytes)
	}
	want := uint64(max(nodes, 1)) * nodeMemory
	level, advice := Pass, ""
	if available < want {
		level = Warn
		advice = "start fewer nodes on this machine with -n, or spread them over hosts with --hostfile"
	}
	return finding("memory", level, advice, "%s available; required for %s with an empty heap: about %s",
		message.RoughSize(available), plural.Count(nodes, "node"), message.RoughSize(want))
}

// heapLimit checks that a limit holds the nodes' --memory, by the rule that the cluster will apply. Few machines hold the default
// cluster's, so that is a warning only in a cgroup, as when a cluster starts.
func heapLimit(limit message.MemoryLimit, nodes int, given uint64) Finding {
	place := "this machine"
	if limit.Cgroup {
		place = "this cgroup (container)"
	}
	memory := cmp.Or(given, defaultMemory)
	says := fmt.Sprintf("%s has %s of memory for %s with --memory %s",
		place, message.RoughSize(limit.Bytes), plural.Count(nodes, "node"), message.FormatSize(memory))

	short := ring.ShortageOf(limit, nodes, memory)
	if short == nil {
		return finding("heap", Pass, "", "%s, which fits", says)
	}
	level, advice := Warn, short.Advice()
	if given == 0 && !limit.Cgroup {
		level, advice = Pass, ""
	}
	return finding("heap", level, advice, "%s, of which only %s per node fits", says, message.RoughSize(short.Fits/uint64(nodes)))
}

func coreCount(cores, nodes int) Finding {
	level, advice := Pass, ""
	if nodes > maxNodesPerCore*cores {
		level = Warn
		advice = "an overloaded machine can cause spurious elections; start fewer nodes on it, or spread them over hosts with --hostfile"
	}
	return finding("cores", level, advice, "%d for %s", cores, plural.Count(nodes, "node"))
}

func paging(f Facts) []Finding {
	switch {
	case f.Paging == nil:
		return nil
	case f.Paging.Err != "":
		const advice = "userfaultfd is needed only for `run --shm`, `run --keep`, `run --threads` and demand-paged shared memory"
		return []Finding{finding("programs", Warn, advice, "%s", f.Paging.Err)}
	}
	return []Finding{finding("programs", Pass, "", "userfaultfd works, so programs can map shared memory")}
}

func tools(f Facts) (out []Finding) {
	for _, t := range f.Tools {
		switch {
		case t.Problem != nil:
			out = append(out, finding(t.Name, Warn, "to view or render graphs, "+t.Problem.Advice, "%s", t.Problem.Cause))
		case t.Found:
			out = append(out, finding(t.Name, Pass, "", "found"))
		default:
			out = append(out, finding(t.Name, Warn, "install it if you want to "+t.For+"; it is optional", "not found"))
		}
	}
	return out
}

func hosts(f Facts) (out []Finding) {
	if f.HostErr != "" {
		out = append(out, finding("hostfile", Fail, "fix the hostfile: each line has the form `host slots=K`", "%s", f.HostErr))
	}
	for _, h := range f.Hosts {
		if h.Err == "" {
			out = append(out, finding("host "+h.Name, Pass, "", "reachable, and dmalloc starts there"))
			continue
		}
		const advice = "the remote shell must connect without prompting, and find dmalloc; see --agent and --remote-binary"
		out = append(out, finding("host "+h.Name, Fail, advice, "%s", h.Err))
	}
	return out
}

// cluster reports the health, versions, clocks, certificates and warnings of a running cluster.
func cluster(f Facts) (out []Finding) {
	c := f.Cluster
	if c == nil {
		return nil
	}
	if c.Denied {
		const advice = "check --certs or DMALLOC_TOKEN, and whether the nodes' certificates have expired"
		return []Finding{finding("cluster", Fail, advice, "%s", c.Err)}
	}
	if c.Err != "" {
		return []Finding{finding("cluster", Fail, "use the address of a running node; `nodes` lists the addresses", "%s", c.Err)}
	}

	switch c.State {
	case "healthy":
		out = append(out, finding("cluster", Pass, "", "%s", c.Verdict))
	case "degraded":
		out = append(out, finding("cluster", Warn, "run `status` for details", "%s", c.Verdict))
	default:
		out = append(out, finding("cluster", Fail, "run `status` for details", "%s", c.Verdict))
	}

	out = append(out, versions(c), clocks(c))
	out = append(out, nodeCertificates(c)...)
	for _, w := range c.Warnings {
		out = append(out, finding("cluster", Warn, "run `status` for details", "%s", w))
	}
	return out
}

// versions compares the nodes' versions with each other and with this binary's.
func versions(c *Cluster) Finding {
	nodesByVersion := map[string][]string{}
	for _, n := range slices.Sorted(maps.Keys(c.Versions)) {
		version := c.Versions[n]
		nodesByVersion[version] = append(nodesByVersion[version], n.String())
	}

	var groups []string
	for version, nodes := range nodesByVersion {
		groups = append(groups, fmt.Sprintf("%s on %s", version, strings.Join(nodes, ",")))
	}
	slices.Sort(groups)
	says := strings.Join(groups, "; ")

	switch {
	case len(nodesByVersion) == 0:
		return finding("versions", Warn, "revive a node and try again", "no node reported its version")
	case len(nodesByVersion) > 1:
		return finding("versions", Warn, "restart the outdated nodes with the newer version",
			"the nodes run different versions: %s", says)
	case nodesByVersion[c.Own] == nil:
		return finding("versions", Warn, "use the same version of dmalloc as the nodes",
			"this binary is version %s, but the nodes run %s", c.Own, says)
	}
	return finding("versions", Pass, "", "%s, the same as this binary", says)
}

// clocks compares the nodes' clocks with this machine's.
func clocks(c *Cluster) Finding {
	var off []string
	maxSkew := time.Duration(0)
	for _, n := range slices.Sorted(maps.Keys(c.Clocks)) {
		o := c.Clocks[n]
		apart := max(o.Ahead, -o.Ahead)
		maxSkew = max(maxSkew, apart)
		if apart-o.Within > maxClockOffset { // too far apart, even allowing for the uncertainty
			direction := "ahead"
			if o.Ahead < 0 {
				direction = "behind"
			}
			off = append(off, fmt.Sprintf("node %s is %v %s", n, o.Ahead.Abs(), direction))
		}
	}

	if len(off) > 0 {
		const advice = "synchronize the clocks with NTP; log timestamps and certificate validity depend on them"
		return finding("clocks", Warn, advice, "%s", strings.Join(off, ", "))
	}
	return finding("clocks", Pass, "", "%s, within %v of this machine's clock", plural.Count(len(c.Clocks), "node"), maxSkew)
}
