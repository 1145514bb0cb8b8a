package scale

import (
	"fmt"
	"strings"

	"dmalloc/message"
)

const (
	// ValueSize is the length of each value in a data set of keys.
	ValueSize = 100
	// MinKeys and MinHeap are the smallest sizes of a data set.
	MinKeys, MinHeap = 100, 1 << 20
)

// Files in the directory in which the steps run.
const (
	InputFile  = "input.csv" // the data to load: CSV for a table, but random bytes for a heap
	ExportFile = "export.csv"
	backupFile = "backup.snap"
)

// Dataset is the contents of a cluster: one table or one allocation. Exactly one field is set.
type Dataset struct {
	Keys uint64 `json:"keys,omitempty"`
	Heap uint64 `json:"heap_bytes,omitempty"`
}

// Tenth returns the data set against which the growth of costs is measured.
func (d Dataset) Tenth() Dataset { return Dataset{Keys: d.Keys / 10, Heap: d.Heap / 10} }

// Memory returns a --memory that is large enough for the data set: three times the size of the values, or 4/3 of the heap.
func (d Dataset) Memory() uint64 { return d.Keys*3*ValueSize + d.Heap/3*4 }

func (d Dataset) String() string {
	if d.Keys > 0 {
		return fmt.Sprintf("%d keys of %d B", d.Keys, ValueSize)
	}
	return "a heap of " + message.RoughSize(d.Heap)
}

// Step is one operation on a data set.
type Step struct {
	Name     string
	Commands string // for the shell
	// Blocks is set if the step blocks writes by design. The requests of the client that writes during every step may then fail.
	Blocks bool
	// Lingers is set if the step causes background work that begins with a delay: Raft snapshots, or moves of slots.
	Lingers bool
	// Exports is set if the step writes ExportFile, which must equal InputFile.
	Exports bool
}

// Steps returns the operations on a data set, in order. victim is the node to restart.
func (d Dataset) Steps(victim message.NodeID) []Step {
	// The data set is called big. These are the commands for an allocation, and below are those for a table.
	load := fmt.Sprintf("m %d as big; w big ./%s", d.Heap, InputFile)
	change := "w big 7 changed"
	export := "r big ./" + ExportFile
	drop := "f big"
	var count []Step
	if d.Keys > 0 {
		load = "kv table big text text; kv import big " + InputFile
		change = `kv put big extra "changed"`
		export = "kv export big " + ExportFile
		drop = "kv drop big --yes"
		count = []Step{{Name: "count", Commands: "kv count big"}}
	}

	all := append([]Step{{Name: "load", Commands: load, Lingers: true}}, count...)
	return append(all, []Step{
		{Name: "restart", Commands: fmt.Sprintf("kill %[1]s --yes; revive %[1]s", victim)},
		{Name: "wiped node", Commands: fmt.Sprintf("kill %[1]s --yes; revive %[1]s --wipe --yes", victim)},
		{Name: "node add", Commands: "node add", Lingers: true},
		{Name: "verify", Commands: "verify"},
		{Name: "snapshot", Commands: "snap; snap ls"},
		// The change makes the export differ from the input unless the restore has worked.
		{Name: "backup", Commands: strings.Join([]string{"snap save last " + backupFile, "snap rm last", change}, "; ")},
		{Name: "restore", Commands: "snap load " + backupFile + "; snap restore last --yes", Blocks: true},
		{Name: "export", Commands: export, Exports: true},
		{Name: "drop", Commands: drop, Lingers: true},
	}...)
}

// Cost is what one step took. All figures but Seconds include the background work that follows it.
type Cost struct {
	Step    string  `json:"step"`
	Seconds float64 `json:"seconds"`          // until the commands have ended and every company is fully replicated
	CPU     float64 `json:"node_cpu_seconds"` // of all nodes
	Read    uint64  `json:"read_bytes"`       // by all nodes, from files and sockets
	Written uint64  `json:"written_bytes"`
	Memory  uint64  `json:"peak_resident_bytes"` // of the largest node
	Writer  Writer  `json:"writer"`
	Failed  string  `json:"failed,omitempty"` // why the step failed; the steps after it were not run
}

// Writer holds the results of the client that writes at a steady rate during each step.
type Writer struct {
	Requests int     `json:"requests"`
	Errors   int     `json:"errors"`
	Error    string  `json:"first_error,omitempty"`
	Longest  float64 `json:"longest_seconds"`
	Excused  bool    `json:"excused,omitempty"` // the step blocks writes by design
}

// SizeResult holds the costs of the steps for a data set, and for a tenth of it.
type SizeResult struct {
	Dataset     Dataset
	Tenth, Full []Cost
}

// Failures describes each step that failed, or made a request of the writer fail. It does not judge the growth of costs, which
// depends on the machine's other load.
func (r *SizeResult) Failures() (all []string) {
	describe := func(d Dataset, costs []Cost) {
		for _, c := range costs {
			if c.Failed != "" {
				all = append(all, fmt.Sprintf("%s, %s: %s", d, c.Step, c.Failed))
			}
			if w := c.Writer; w.Errors > 0 && !w.Excused {
				all = append(all, fmt.Sprintf("%s, %s: %d of the writer's %d requests failed: %s",
					d, c.Step, w.Errors, w.Requests, w.Error))
			}
		}
	}
	describe(r.Dataset.Tenth(), r.Tenth)
	describe(r.Dataset, r.Full)
	return all
}
