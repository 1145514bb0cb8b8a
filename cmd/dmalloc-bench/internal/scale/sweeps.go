package scale

import (
	"slices"
	"strings"

	"dmalloc/message"
)

// Shape is the cluster configuration for a point. If Companies is 0, the cluster gets the default number, and fills one company
// before it uses the next. Otherwise the load is spread over all companies.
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
	Busy Task // measures the rate
	Lone Task // measures the latency; if it is the zero Task, Busy measures both
}

// Sweep varies one parameter over a series of points. Each sweep has its own plots and tables.
type Sweep struct {
	Name   string
	Title  string
	Axis   string // name of the swept parameter
	Idle   bool   // also measure the idle cluster
	Points []Point
}

const (
	word = 16  // bytes of a write, a read and an allocation
	many = 256 // operations in flight where a rate is measured
)

// Sweeps returns all sweeps, in the order in which they run.
func Sweeps() []Sweep {
	writesAndReads := []Load{newLoad("write", "write"), newLoad("read", "read")}
	return []Sweep{
		{
			Name:  "clients",
			Title: "operations in flight, 3 nodes",
			Axis:  "operations in flight",
			Points: pointsAt([]int{1, 4, 16, 64, 256, 1024}, func(inFlight int) Point {
				loads := []Load{
					{Name: "write", Busy: Task{Work: "write", Size: word, InFlight: inFlight}},
					{Name: "read", Busy: Task{Work: "read", Size: word, InFlight: inFlight}},
				}
				return Point{Shape: Shape{Nodes: 3, Replicas: 3}, Loads: loads}
			}),
		},
		{
			Name:  "companies",
			Title: "companies on 3 nodes",
			Axis:  "companies",
			Idle:  true,
			Points: pointsAt([]int{1, 2, 4, 8, 16, 32, 64}, func(companies int) Point {
				return Point{Shape: Shape{Nodes: 3, Companies: companies, Replicas: 3}, Loads: writesAndReads}
			}),
		},
		{
			Name:  "nodes",
			Title: "nodes on one machine, one company per node (at most 64)",
			Axis:  "nodes",
			Idle:  true,
			Points: pointsAt([]int{3, 5, 8, 12, 16, 20, 40, 60, 100}, func(nodes int) Point {
				companies := min(nodes, message.MaxCompany)
				return Point{Shape: Shape{Nodes: nodes, Companies: companies, Replicas: 3}, Loads: writesAndReads}
			}),
		},
		{
			Name:  "allocations",
			Title: "live allocations of 16 B, 3 nodes",
			Axis:  "live allocations",
			Points: pointsAt([]int{1e3, 1e4, 1e5, 1e6}, func(live int) Point {
				loads := []Load{newLoad("malloc and free", Pair)}
				return Point{Shape: Shape{Nodes: 3, Replicas: 3}, Live: live, Loads: loads}
			}),
		},
		{
			Name:  "replicas",
			Title: "replicas per company, 5 nodes",
			Axis:  "replicas",
			Idle:  true,
			Points: pointsAt([]int{1, 3, 5}, func(replicas int) Point {
				return Point{Shape: Shape{Nodes: 5, Replicas: replicas}, Loads: writesAndReads}
			}),
		},
	}
}

// newLoad returns a load that measures the rate with many operations in flight, and the latency with one.
func newLoad(name, work string) Load {
	return Load{
		Name: name,
		Busy: Task{Work: work, Size: word, InFlight: many},
		Lone: Task{Work: work, Size: word, InFlight: 1},
	}
}

// pointsAt returns the point for each value of a sweep's parameter.
func pointsAt(values []int, point func(value int) Point) (points []Point) {
	for _, v := range values {
		p := point(v)
		p.Value = v
		points = append(points, p)
	}
	return points
}

// Select returns the named sweeps, or all of them if names is empty. It drops the points whose value exceeds maxValue.
func Select(all []Sweep, names []string, maxValue int) (some []Sweep, err error) {
	for _, n := range names {
		if !slices.ContainsFunc(all, func(s Sweep) bool { return s.Name == n }) {
			return nil, message.Errorf(message.InvalidArgument, "unknown row %s; choose from %s",
				message.Quote(n), strings.Join(Names(), ", "))
		}
	}

	for _, s := range all {
		if len(names) > 0 && !slices.Contains(names, s.Name) {
			continue
		}
		s.Points = slices.DeleteFunc(slices.Clone(s.Points), func(p Point) bool { return p.Value > maxValue })
		if len(s.Points) > 0 {
			some = append(some, s)
		}
	}
	if len(some) == 0 {
		return nil, message.Errorf(message.InvalidArgument, "--most %d excludes every point of the selected rows", maxValue)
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
