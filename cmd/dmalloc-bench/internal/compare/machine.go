package compare

import (
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"
	"time"
)

// Machine describes the machine that ran the benchmarks.
type Machine struct {
	CPU    string  `json:"cpu"`
	Cores  int     `json:"cores"`
	Memory uint64  `json:"memory_bytes"`
	Kernel string  `json:"kernel"`
	Files  string  `json:"file_system"`
	Sync   float64 `json:"fsync_p50_us"` // after appending 4 KiB
	Go     string  `json:"go"`
	Others float64 `json:"others"` // CPU utilization just before the run, from 0 to 1
}

const (
	syncs = 200         // fsyncs to sample
	watch = time.Second // how long the CPU utilization is sampled
	quiet = 0.15        // the highest CPU utilization that counts as idle
)

// Busy returns a warning if other programs were loading the machine, which distorts the results. Otherwise it returns "".
func (m *Machine) Busy() string {
	if m.Others <= quiet {
		return ""
	}
	return fmt.Sprintf("other programs used %.0f%% of the CPUs just before the run, so these results are unreliable", 100*m.Others)
}

func (m *Machine) String() string {
	return fmt.Sprintf("%s, %d cores, %.0f GiB of memory, %s, %s, fsync p50 %.0f µs",
		m.CPU, m.Cores, float64(m.Memory)/(1<<30), m.Kernel, m.Files, m.Sync)
}

// Head returns the lines that precede the tables of a run in a terminal.
func (m *Machine) Head(version string, date time.Time, note string) string {
	head := fmt.Sprintf("# %s\n# dmalloc %s, %s, %s\n# %s\n", m, version, m.Go, date.UTC().Format(time.DateOnly), note)
	if busy := m.Busy(); busy != "" {
		head += "# " + busy + "\n"
	}
	return head
}

// Environment writes the start of a page's section on the test environment. The caller may add rows to its table.
func (m *Machine) Environment(w io.Writer, version string) {
	fmt.Fprint(w, "\n## Test environment\n\n")
	fmt.Fprintf(w, "| item | value |\n| --- | --- |\n| machine | %s, %d cores, %.0f GiB of memory |\n",
		m.CPU, m.Cores, float64(m.Memory)/(1<<30))
	fmt.Fprintf(w, "| system | %s, %s file system |\n| disk | median fsync latency of %.0f µs for 4 KiB |\n", m.Kernel, m.Files, m.Sync)
	fmt.Fprintf(w, "| version | dmalloc %s, %s |\n", version, m.Go)
}

// Look inspects the machine. It measures fsync latency with a temporary file in dir.
func Look(dir string) (Machine, error) {
	m := Machine{Cores: runtime.NumCPU(), Go: runtime.Version(), CPU: runtime.GOARCH, Kernel: runtime.GOOS}
	if b, err := os.ReadFile("/proc/cpuinfo"); err == nil {
		if _, rest, ok := strings.Cut(string(b), "model name"); ok {
			line, _, _ := strings.Cut(rest, "\n")
			m.CPU = strings.TrimSpace(strings.TrimLeft(line, "\t :"))
		}
	}
	if b, err := os.ReadFile("/proc/meminfo"); err == nil {
		kib := uint64(0)
		_, _ = fmt.Sscanf(string(b), "MemTotal: %d kB", &kib)
		m.Memory = kib << 10
	}
	if b, err := os.ReadFile("/proc/sys/kernel/osrelease"); err == nil {
		m.Kernel = "Linux " + strings.TrimSpace(string(b))
	}

	m.Others = cpuUtilization(watch)
	m.Files = fileSystem(dir)
	var err error
	m.Sync, err = syncTime(dir)
	return m, err
}

// cpuUtilization returns the CPU utilization over a period, as a fraction of all CPUs, or 0 if the system does not report it.
func cpuUtilization(during time.Duration) float64 {
	idleBefore, allBefore := processorTime()
	time.Sleep(during)
	idleAfter, allAfter := processorTime()
	if allAfter <= allBefore || idleAfter < idleBefore {
		return 0
	}
	return 1 - float64(idleAfter-idleBefore)/float64(allAfter-allBefore)
}

// processorTime returns the current idle and total CPU ticks, or zeros if the system does not report them.
func processorTime() (idle, all uint64) {
	b, _ := os.ReadFile("/proc/stat")
	return ticks(string(b))
}

// ticks parses the idle and total time of all CPUs from /proc/stat; see proc_stat(5).
func ticks(stat string) (idle, all uint64) {
	line, _, _ := strings.Cut(stat, "\n")
	var t [8]uint64 // user, nice, system, idle, iowait, irq, softirq, steal
	n, _ := fmt.Sscanf(line, "cpu %d %d %d %d %d %d %d %d", &t[0], &t[1], &t[2], &t[3], &t[4], &t[5], &t[6], &t[7])
	for _, v := range t[:n] {
		all += v
	}
	return t[3] + t[4], all
}

// syncTime returns the median time of an fsync after appending 4 KiB to a file in dir, in microseconds.
func syncTime(dir string) (float64, error) {
	f, err := os.CreateTemp(dir, "dmalloc-sync-")
	if err != nil {
		return 0, err
	}
	defer os.Remove(f.Name())
	defer f.Close()

	var took []float64
	p := make([]byte, 4096)
	for range syncs {
		if _, err := f.Write(p); err != nil {
			return 0, err
		}
		begin := time.Now()
		if err := f.Sync(); err != nil {
			return 0, err
		}
		took = append(took, float64(time.Since(begin).Nanoseconds())/1e3)
	}
	return Median(took), nil
}
