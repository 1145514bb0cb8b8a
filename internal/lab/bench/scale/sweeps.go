package scale

import (
	"slices"
	"strings"

	"dmalloc/message"
)

// Shape is the cluster configuration for a point. If Companies is 0, the cluster gets the default number, and packs them.
// Otherwise the load is spread over all companies.
type Shape struct {
	Nodes     int `json:"nodes"`
	Companies int `json:"companies,omitempty"`
	Replicas  int `json:"replicas"`
}

// Pair is the workload of a malloc and its free, which keeps the number of live allocations constant.
const Pair = "pair"

// Task is a workload of package peer, with its size and concurrency.
type Task struct {
	Work     string
	Size     uint64
	InFlight int
}

// Point is one value of a sweep's parameter.
type Point struct {
	Value int
	Shape Shape
	Live  int // live allocations during the measurement
	Loads []Load
}

// Load is a workload that is measured at a point.
type Load struct {
	Name string
	Busy Task // gives the rate
	Lone Task // gives the latency; none: Busy gives it, too
}

// Sweep varies one parameter over a series of points. Each sweep has its own plots and tables.
type Sweep struct {
	Name   string
	Title  string
	Axis   string // name of the swept parameter
	Rest   bool   // also measure the idle cluster
	Points []Point
}

const (
	word  = 16  // bytes of a write, a read and an allocation
	many  = 256 // operations in flight where a rate is measured
	three = 3
)

// Sweeps returns all sweeps, in the order in which they run.
func Sweeps() []Sweep {
	load := func(name, work string) Load { return Load{name, Task{work, word, many}, Task{work, word, 1}} }
	both := []Load{load("write", "write"), load("read", "read")}
	sweep := func(name, title, axis string, rest bool, values []int, point func(v int) Point) Sweep {
		s := Sweep{Name: name, Title: title, Axis: axis, Rest: rest}
		for _, v := range values {
			p := point(v)
			p.Value = v
			s.Points = append(s.Points, p)
		}
		return s
	}
	return []Sweep{
		sweep("clients", "operations in flight, 3 nodes", "operations in flight", false, []int{1, 4, 16, 64, 256, 1024}, func(v int) Point {
			return Point{Shape: Shape{Nodes: three, Replicas: three},
				Loads: []Load{{Name: "write", Busy: Task{"write", word, v}}, {Name: "read", Busy: Task{"read", word, v}}}}
		}),
		sweep("companies", "companies on 3 nodes", "companies", true, []int{1, 2, 4, 8, 16, 32, 64}, func(v int) Point {
			return Point{Shape: Shape{Nodes: three, Companies: v, Replicas: three}, Loads: both}
		}),
		sweep("nodes", "nodes on one machine, one company per node (at most 64)", "nodes", true, []int{3, 5, 8, 12, 16, 20, 40, 60, 100}, func(v int) Point {
			return Point{Shape: Shape{Nodes: v, Companies: min(v, message.MaxCompany), Replicas: three}, Loads: both}
		}),
		sweep("allocations", "live allocations of 16 B, 3 nodes", "live allocations", false, []int{1e3, 1e4, 1e5, 1e6}, func(v int) Point {
			return Point{Shape: Shape{Nodes: three, Replicas: three}, Live: v, Loads: []Load{load("malloc and free", Pair)}}
		}),
		sweep("replicas", "replicas per company, 5 nodes", "replicas", true, []int{1, 3, 5}, func(v int) Point {
			return Point{Shape: Shape{Nodes: 5, Replicas: v}, Loads: both}
		}),
	}
}

// Select returns the named sweeps, or all of them if names is empty. It drops the points whose value exceeds maxNodes.
func Select(all []Sweep, names []string, maxNodes int) (some []Sweep, err error) {
	for _, n := range names {
		if !slices.ContainsFunc(all, func(s Sweep) bool { return s.Name == n }) {
			return nil, message.Errorf(message.InvalidArgument, "unknown row %s; choose from %s", message.Quote(n), strings.Join(Names(), ", "))
		}
	}
	for _, s := range all {
		if len(names) > 0 && !slices.Contains(names, s.Name) {
			continue
		}
		s.Points = slices.DeleteFunc(slices.Clone(s.Points), func(p Point) bool { return p.Value > maxNodes })
		if len(s.Points) > 0 {
			some = append(some, s)
		}
	}
	if len(some) == 0 {
		return nil, message.Errorf(message.InvalidArgument, "--most %d excludes every point of the selected rows", maxNodes)
	}
	return some, nil
}

// Names returns the names of all sweeps.
func Names() (all []string) {
	for _, s := range Sweeps() {
		all = append(all, s.Name)
	}
	return all
}
