package doctor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"dmalloc/internal/server/cluster/resources"
	"dmalloc/internal/server/company/spill"
	"dmalloc/internal/sys/cgroup"
	"dmalloc/internal/sys/graphviz"
	"dmalloc/internal/sys/localhost"
	"dmalloc/internal/sys/platform"
	"dmalloc/internal/sys/uffd"
)

const (
	syncs     = 50
	syncBytes = 4096
)

// MeasureDisk writes to a directory as a node would, and then removes its file (DOCTOR4). If the directory does not exist yet, it measures
// the nearest existing ancestor.
func MeasureDisk(dir string) *Disk {
	d := &Disk{Dir: dir}
	if dir == "" {
		d.Dir = os.TempDir()
		d.Temporary = true
	}

	at, err := existing(d.Dir)
	if err != nil {
		d.Err = short(err)
		return d
	}

	// If the file system does not report its size, both figures stay 0, and the check of space is skipped.
	var s unix.Statfs_t
	if err := unix.Statfs(at, &s); err == nil {
		d.Free, d.Total = platform.DiskSpace(&s)
	}
	d.InMemory = spill.InMemory(at)
	d.Syncs, err = measureSyncs(at)
	if err != nil {
		d.Err = short(err)
	}
	return d
}

// existing returns dir, or its nearest existing ancestor.
func existing(dir string) (string, error) {
	for at := filepath.Clean(dir); ; at = filepath.Dir(at) {
		info, err := os.Stat(at)
		switch {
		case err == nil && !info.IsDir():
			return "", fmt.Errorf("%s is not a directory", at)
		case err == nil:
			return at, nil
		case !errors.Is(err, os.ErrNotExist) || at == filepath.Dir(at):
			return "", err
		}
	}
}

// measureSyncs times a series of synced appends to a temporary file in dir.
func measureSyncs(dir string) (took []time.Duration, err error) {
	f, err := os.CreateTemp(dir, ".dmalloc-doctor-*")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close(), os.Remove(f.Name())) }()

	page := make([]byte, syncBytes)
	for range syncs {
		begin := time.Now()
		if _, err := f.Write(page); err != nil {
			return nil, err
		}
		if err := f.Sync(); err != nil {
			return nil, err
		}
		took = append(took, time.Since(begin))
	}
	return took, nil
}

// MeasureClock measures clock drift while f runs, and then checks a series of readings for backward steps.
func MeasureClock(f func()) *Clock {
	c := &Clock{}
	begin := time.Now()
	f()

	last := time.Now()
	for range 10_000 {
		now := time.Now()
		if now.Before(last) {
			c.Backwards++
		}
		last = now
	}

	wall := last.Round(0).Sub(begin.Round(0)) // Round strips the monotonic reading
	monotonic := last.Sub(begin)
	c.Drift = wall - monotonic
	return c
}

// MeasureLimits queries the system's resource limits.
func MeasureLimits() *Limits {
	l := &Limits{Cores: runtime.NumCPU(), Memory: availableMemory("/proc/meminfo")}
	if all := resources.MemoryLimits(); len(all) > 0 {
		l.MemoryLimit = all[len(all)-1]
	}
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err == nil {
		l.Files = files.Cur
	}

	root := os.DirFS("/")
	for limit, used := range cgroup.Tasks(root, uint64(os.Getpid())) {
		l.Threads = append(l.Threads, ThreadLimit{Limit: limit, Used: used, OfGroup: true})
	}
	var processes unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NPROC, &processes); err == nil {
		l.Threads = append(l.Threads, userThreadLimit(root, os.Getuid(), processes.Cur)...)
	}
	return l
}

// userThreadLimit returns a user's limit on processes, or nothing if it does not limit threads. root is the root directory.
func userThreadLimit(root fs.FS, uid int, limit uint64) []ThreadLimit {
	if uid == 0 || limit == unix.RLIM_INFINITY { // the kernel exempts root
		return nil
	}
	used := threadsOf(root, uid)
	if used == 0 { // only Linux lists threads in /proc, and only its limit counts them
		return nil
	}
	return []ThreadLimit{{Limit: limit, Used: used}}
}

// threadsOf counts the threads of a user's processes. root is the root directory.
func threadsOf(root fs.FS, uid int) (threads uint64) {
	files, _ := fs.Glob(root, "proc/[0-9]*/status")
	for _, file := range files {
		status, _ := fs.ReadFile(root, file) // the process may have ended
		if strings.Contains(string(status), fmt.Sprintf("\nUid:\t%d\t", uid)) {
			threads += uint64(cgroup.Number(root, file, "Threads:"))
		}
	}
	return threads
}

// availableMemory returns MemAvailable in bytes, or 0 if the system does not report it.
func availableMemory(file string) uint64 {
	text, _ := os.ReadFile(file)
	_, rest, _ := strings.Cut(string(text), "MemAvailable:")
	var kib uint64
	_, _ = fmt.Sscan(rest, &kib)
	return kib << 10
}

// MeasurePorts tries to listen on one port per node, counting up from the port of address.
func MeasurePorts(address string, nodes int) []Port {
	host, text, err := net.SplitHostPort(address)
	first, portErr := strconv.Atoi(text)
	if err != nil || portErr != nil {
		return []Port{{Address: address, Err: "expected HOST:PORT"}}
	}

	var all []Port
	for i := range nodes {
		p := Port{Address: net.JoinHostPort(host, strconv.Itoa(first+i))}
		if first+i > 65535 {
			p.Err = "the highest port is 65535"
		} else if l, err := localhost.Listen(p.Address); err != nil {
			p.Err = short(err)
		} else {
			_ = l.Close()
		}
		all = append(all, p)
	}
	return all
}

// MeasurePaging tries userfaultfd.
func MeasurePaging() *Paging {
	u, err := uffd.New(uffd.OpenDevice)
	if err != nil {
		return &Paging{Err: err.Error()}
	}
	u.Close()
	return &Paging{}
}

// MeasureTools looks for the programs that display graphs, and tries the layout that the graphs need.
func MeasureTools(ctx context.Context) []Tool {
	all := []Tool{
		{Name: "graphviz", For: "render graphs as SVG or PNG (dot)"},
		{Name: "xdot", For: "view the live graphs that --graph writes"},
	}
	for i, program := range []string{"dot", "xdot"} {
		_, err := exec.LookPath(program)
		all[i].Found = err == nil
	}
	all[0].Problem = graphviz.Try(ctx, "nop") // the graphs use the layouts nop and nop2, which are in the same plugin
	return all
}

// short returns an error's cause without the operation and the path or address, which the finding already names.
func short(err error) string {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		err = op.Err
	}
	if number, ok := errors.AsType[syscall.Errno](err); ok {
		return number.Error()
	}
	return err.Error()
}
