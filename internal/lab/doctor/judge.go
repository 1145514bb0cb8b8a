package doctor

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"dmalloc/internal/core/observe/health"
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
	Says  string `json:"says"`
	Do    string `json:"do,omitempty"`
}

// Facts are the measurements. A nil pointer or an empty list means that the measurement was not requested (DOCTOR3).
type Facts struct {
	Nodes          int // that will run on this machine
	Memory         uint64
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
	Temporary   bool // no --data was given, so Dir is the system's temporary directory
	InMemory    bool // it is on tmpfs or ramfs
	Syncs       []time.Duration
}

// SnapshotStore describes the snapshot store on a stopped node's disk.
type SnapshotStore struct {
	Dir       string
	Bytes     uint64
	Snapshots int
	Read      int    // snapshots checked before the time limit
	Damaged   int    // pieces
	Err       string // why nothing could be read
	Broken    bool   // Err is due to a damaged chunk index
	Busy      bool   // the node runs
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
}

// Tool is an optional external program.
type Tool struct {
	Name, For string
	Found     bool
	Problem   *graphviz.Problem // why it does not work, although it was found
}

// Paging is the outcome of an attempt to make a userfaultfd.
type Paging struct{ Err string }

// Host is a line of the hostfile.
type Host struct {
	Name string
	Err  string // why it cannot be reached
}

// Cluster is the status that a running cluster reported.
type Cluster struct {
	Err      string // why the query failed
	Denied   bool   // Err is about certificates or tokens
	Verdict  string
	State    string // of package health
	Own      string // version of this program
	Versions map[message.NodeID]string
	Clocks   map[message.NodeID]Offset
	Warnings []string

	NodesHere    int // that run on this machine
	Certificates []health.Expiry
}

// Offset is how far a node's clock is ahead of this machine's.
type Offset struct{ Ahead, Within time.Duration }

// LittleDisk is the number of free bytes below which disk space counts as low.
const LittleDisk = 1 << 30

const (
	slowSync        = 20 * time.Millisecond
	noDisk          = 64 << 20  // bytes
	nodeMemory      = 128 << 20 // bytes of memory that a nearly empty node uses
	nodeDisk        = 512 << 10 // the most disk space that such a node uses
	diskTimes       = 4         // disk use relative to the data: a log of twice its size, and two snapshots
	logsDisk        = 512 << 20 // bytes: four uncompacted logs of two files each
	filesBase       = 256
	filesPerNode    = 8 // connections, logs and pipes that grow with the number of nodes
	maxClockOffset  = 500 * time.Millisecond
	maxNodesPerCore = 8 // nodes per core
	maxClockStep    = 100 * time.Millisecond
)

// Judge evaluates the facts and returns the findings.
func Judge(f Facts) []Finding {
	var out []Finding
	for _, part := range []func(Facts) []Finding{ports, disk, snapshotStores, clock, limits, paging, tools, hosts, certificates, cluster} {
		out = append(out, part(f)...)
	}
	return out
}

// Worst is the worst level of findings.
func Worst(all []Finding) Level {
	worst := Pass
	for _, x := range all {
		if x.Level == Fail || x.Level == Warn && worst == Pass {
			worst = x.Level
		}
	}
	return worst
}

func finding(check string, level Level, do, format string, args ...any) Finding {
	return Finding{Check: check, Level: level, Says: fmt.Sprintf(format, args...), Do: do}
}

func ports(f Facts) (out []Finding) {
	for _, p := range f.Ports {
		if p.Err != "" {
			out = append(out, finding("ports", Fail, "stop the process that uses the port, or choose other ports with --port and --http; this is expected if your cluster is already running", "cannot listen on %s: %s", p.Address, p.Err))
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
		out = append(out, finding("data", Warn, "point --data to a directory on a disk", "%s is stored in memory (tmpfs or ramfs), so its data will be lost when the machine restarts", d.Dir))
	}
	empty := uint64(max(f.Nodes, 1)) * nodeDisk
	space := fmt.Sprintf("%s free; an empty cluster of %s needs %s, and each node can grow to %d times its data plus %s",
		message.RoughSize(d.Free), plural(max(f.Nodes, 1)), message.RoughSize(empty), diskTimes, message.RoughSize(logsDisk))
	switch {
	case d.Total == 0:
	case d.Free < max(noDisk, empty):
		out = append(out, finding("space", Fail, "free some disk space, or choose another file system", "%s", space))
	case d.Free < LittleDisk || d.Free < f.Memory:
		out = append(out, finding("space", Warn, "free some disk space: the write-ahead logs alone can grow to several times the data written", "%s", space))
	default:
		out = append(out, finding("space", Pass, "", "%s", space))
	}
	if len(d.Syncs) == 0 {
		return out
	}
	p50, p99 := Quantile(d.Syncs, 0.50), Quantile(d.Syncs, 0.99)
	says := fmt.Sprintf("%d fsyncs of 4 KiB: p50 %s, p99 %s", len(d.Syncs), round(p50), round(p99))
	if p99 > slowSync {
		out = append(out, finding("fsync", Warn, "every change waits for an fsync: use a faster disk, or stop other programs that write to this one", "%s; expected at most %v", says, slowSync))
	} else {
		out = append(out, finding("fsync", Pass, "", "%s", says))
	}
	return out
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

func clock(f Facts) []Finding {
	c := f.Clock
	switch {
	case c == nil:
		return nil
	case c.Backwards > 0:
		return []Finding{finding("clock", Fail, "the system's monotonic clock is broken; timeouts and elections rely on it", "the monotonic clock went backwards %d times", c.Backwards)}
	case max(c.Drift, -c.Drift) > maxClockStep:
		return []Finding{finding("clock", Warn, "the clock is being stepped; configure time synchronization to slew it instead", "the wall clock moved by %v relative to the monotonic clock", c.Drift.Round(time.Millisecond))}
	}
	return []Finding{finding("clock", Pass, "", "the monotonic clock and the wall clock agree")}
}

func limits(f Facts) (out []Finding) {
	l := f.Limits
	if l == nil {
		return nil
	}
	nodes := uint64(max(f.Nodes, 1))
	want := filesBase + filesPerNode*nodes
	switch {
	case l.Files < want/2:
		out = append(out, finding("files", Fail, fmt.Sprintf("raise the limit: ulimit -n %d", want), "the open file limit is %d; required for %s: %d", l.Files, plural(f.Nodes), want))
	case l.Files < want:
		out = append(out, finding("files", Warn, fmt.Sprintf("raise the limit: ulimit -n %d", want), "the open file limit is %d; required for %s: up to %d", l.Files, plural(f.Nodes), want))
	default:
		out = append(out, finding("files", Pass, "", "the open file limit is %d; required for %s: up to %d", l.Files, plural(f.Nodes), want))
	}
	if l.Memory > 0 {
		level, do := Pass, ""
		if l.Memory < nodes*nodeMemory {
			level, do = Warn, "start fewer nodes on this machine with -n, or spread them over hosts with --hostfile"
		}
		out = append(out, finding("memory", level, do, "%s available; required for %s with an empty heap: about %s",
			message.RoughSize(l.Memory), plural(f.Nodes), message.RoughSize(nodes*nodeMemory)))
	}
	level, do := Pass, ""
	if f.Nodes > maxNodesPerCore*l.Cores {
		level, do = Warn, "an overloaded machine can cause spurious elections; start fewer nodes on it, or spread them over hosts with --hostfile"
	}
	return append(out, finding("cores", level, do, "%d for %s", l.Cores, plural(f.Nodes)))
}

func plural(nodes int) string { return counted(nodes, "node", "nodes") }

func paging(f Facts) []Finding {
	switch {
	case f.Paging == nil:
		return nil
	case f.Paging.Err != "":
		return []Finding{finding("programs", Warn, "userfaultfd is needed only for `run --shm`, `run --keep`, `run --threads` and demand-paged shared memory", "%s", f.Paging.Err)}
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
			out = append(out, finding("host "+h.Name, Pass, "", "reachable"))
			continue
		}
		out = append(out, finding("host "+h.Name, Fail, "the remote shell must connect without prompting, for a password or anything else; test it manually, or choose another with --agent", "unreachable: %s", h.Err))
	}
	return out
}

func cluster(f Facts) (out []Finding) {
	c := f.Cluster
	if c == nil {
		return nil
	}
	if c.Denied {
		return []Finding{finding("cluster", Fail, "check --certs or DMALLOC_TOKEN, and whether the nodes' certificates have expired", "%s", c.Err)}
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
	by := map[string][]string{}
	for _, n := range slices.Sorted(maps.Keys(c.Versions)) {
		by[c.Versions[n]] = append(by[c.Versions[n]], n.String())
	}
	var words []string
	for v := range by {
		words = append(words, fmt.Sprintf("%s on %s", v, strings.Join(by[v], ",")))
	}
	slices.Sort(words)
	says := strings.Join(words, "; ")
	switch {
	case len(by) == 0:
		return finding("versions", Warn, "revive a node and try again", "no node reported its version")
	case len(by) > 1:
		return finding("versions", Warn, "restart the outdated nodes with the newer version", "the nodes run different versions: %s", says)
	case by[c.Own] == nil:
		return finding("versions", Warn, "use the same version of dmalloc as the nodes", "this binary is version %s, but the nodes run %s", c.Own, says)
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
		if apart-o.Within > maxClockOffset {
			direction := "ahead"
			if o.Ahead < 0 {
				direction = "behind"
			}
			off = append(off, fmt.Sprintf("node %s is %v %s", n, o.Ahead.Abs(), direction))
		}
	}
	if len(off) > 0 {
		return finding("clocks", Warn, "synchronize the clocks with NTP; log timestamps and certificate validity depend on them", "%s", strings.Join(off, ", "))
	}
	return finding("clocks", Pass, "", "%s, within %v of this machine's clock", plural(len(c.Clocks)), maxSkew)
}
