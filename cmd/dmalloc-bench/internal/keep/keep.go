package keep

import (
	"context"
	"crypto/sha256"
	_ "embed"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"dmalloc/cmd/dmalloc-bench/internal/peer"
	"dmalloc/cmd/dmalloc-bench/internal/program"
)

// Workloads that run with part of their heap paged out by `dmalloc run --keep`.
const (
	Miss  = "python3 reads random paged-out pages of a buffer of random bytes, with --keep at an eighth of the buffer"
	Scan  = "python3 reads 8 bytes of each page of a buffer of random bytes in order, with --keep at half of the buffer"
	Sort  = "LC_ALL=C sort --parallel=1 -S 200M sorts random lines of 60 characters"
	Numpy = "numpy standardizes, combines, bins and sorts 8 columns of random numbers"
	Dict  = "python3 builds a dict from strings to strings and reads every value, allocating all objects with malloc"
)

// Workloads lists the workloads of Run.
var Workloads = []string{Miss, Scan, Sort, Numpy, Dict}

var (
	//go:embed buffer.py
	bufferScript string
	//go:embed arrays.py
	arraysScript string
	//go:embed entries.py
	entriesScript string
)

// reportScript follows arraysScript or entriesScript. It takes the peak heap to be the peak resident size without mapped files.
const reportScript = `
status = dict(line.split(":", 1) for line in open("/proc/self/status"))
print("result", took, checksum, (int(status["VmHWM"].split()[0]) - int(status["RssFile"].split()[0])) << 10)
`

// keepOption returns the --keep option for a limit in bytes. It raises the limit to 1 MiB, the smallest that --keep accepts.
func keepOption(limit uint64) string {
	kib := max(limit, 1<<20) >> 10
	return fmt.Sprintf("--keep=%dKiB", kib)
}

// result describes one run of a workload.
type result struct {
	seconds  float64
	checksum string
	peak     uint64 // bytes of heap
}

// Run runs one of Workloads and returns its time: microseconds per miss for Miss, and seconds for the others.
//
// size counts the bytes of the buffer or of sort's input, the rows for Numpy, or the entries for Dict. Miss
// measures for the given length of time. If launch is nil, the workload runs without dmalloc, which Miss and Scan
// do not support. Temporary files go into dir.
func Run(
	ctx context.Context, work string, launch program.Launcher, dir string, size uint64, length time.Duration,
) (float64, error) {
	if work == Sort {
		return timeSort(ctx, launch, dir, size)
	}

	python, err := findPython(ctx, work == Numpy)
	if err != nil {
		return 0, err
	}
	script := entriesScript
	switch work {
	case Miss:
		return readBuffer(ctx, launch, python, "miss", size, size/8, length) // an eighth of the buffer stays in local memory
	case Scan:
		return readBuffer(ctx, launch, python, "scan", size, size/2, length)
	case Numpy:
		script = arraysScript
	}
	return timePaged(launch, func(prefix []string) (result, error) {
		return runScript(ctx, prefix, python, script, size)
	})
}

// timeSort runs the workload Sort on a new input file.
func timeSort(ctx context.Context, launch program.Launcher, dir string, size uint64) (float64, error) {
	if _, err := exec.LookPath("sort"); err != nil {
		return 0, &peer.Missing{Peer: "GNU sort", Program: "sort", Package: "coreutils"}
	}
	dir, err := os.MkdirTemp(dir, "sort-")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir)

	input := filepath.Join(dir, "lines")
	if err := writeLines(input, size); err != nil {
		return 0, err
	}
	return timePaged(launch, func(prefix []string) (result, error) {
		return runSort(ctx, prefix, input, size)
	})
}

// timePaged returns the seconds that a workload takes with half of its peak heap paged out, or without dmalloc if launch is nil.
// run runs the workload once, with a prefix for its command line.
func timePaged(launch program.Launcher, run func(prefix []string) (result, error)) (float64, error) {
	// The run without dmalloc also provides the peak heap and the expected output for the run with it.
	alone, err := run(nil)
	if err != nil || launch == nil {
		return alone.seconds, err
	}

	paged, err := run(launch.With(keepOption(alone.peak / 2)))
	if err == nil && paged.checksum != alone.checksum {
		err = fmt.Errorf("the output differs under `dmalloc run`: its checksum is %s instead of %s", paged.checksum, alone.checksum)
	}
	return paged.seconds, err
}

// findPython returns the path of an interpreter. It prefers the distribution's, because the one in PATH may be a version
// manager's wrapper script, and may not see the distribution's numpy.
func findPython(ctx context.Context, numpy bool) (string, error) {
	missing := &peer.Missing{Peer: "Python", Program: "python3", Package: "python3"}
	for _, name := range []string{"/usr/bin/python3", "python3"} {
		path, err := exec.LookPath(name)
		if err != nil {
			continue
		}
		if !numpy {
			return path, nil
		}
		if err := exec.CommandContext(ctx, path, "-c", "import numpy").Run(); err == nil {
			return path, nil
		}
		missing.Why = "numpy is not installed: python3 cannot import it; on Debian, run apt-get install python3-numpy"
	}
	if err := context.Cause(ctx); err != nil {
		return "", err
	}
	return "", missing
}

// readBuffer runs buffer.py on a buffer of size bytes, with at most limit bytes of heap kept in local memory.
func readBuffer(
	ctx context.Context, launch program.Launcher, python, mode string, size, limit uint64, length time.Duration,
) (value float64, err error) {
	args := []string{mode, fmt.Sprint(size), fmt.Sprint(limit), fmt.Sprint(length.Seconds())}
	command := slices.Concat(launch.With(keepOption(limit)), []string{python, "-c", bufferScript}, args)
	// Python's own allocator keeps the interpreter's small objects out of the paged heap.
	err = runWorkload(ctx, []string{"PYTHONMALLOC=pymalloc"}, command, &value)
	return value, err
}

// runScript runs a Python script that times itself.
func runScript(ctx context.Context, prefix []string, python, script string, size uint64) (r result, err error) {
	// Make Python allocate every object with malloc, so that all can be paged out, and run deterministically on one thread.
	env := []string{"PYTHONMALLOC=malloc", "PYTHONHASHSEED=1", "OPENBLAS_NUM_THREADS=1"}
	command := slices.Concat(prefix, []string{python, "-c", script + reportScript, fmt.Sprint(size)})
	err = runWorkload(ctx, env, command, &r.seconds, &r.checksum, &r.peak)
	return r, err
}

const (
	lineLength   = 61 // including the newline
	lineOverhead = 48 // bytes of heap that single-threaded GNU sort uses for each line, in addition to its text
)

// writeLines writes random lines, the same on every call, up to a total of size bytes.
func writeLines(name string, size uint64) error {
	const alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"
	lines := make([]byte, 0, size)
	random := rand.NewPCG(1, 1)
	for range size / lineLength {
		for range lineLength - 1 {
			lines = append(lines, alphabet[random.Uint64()%64])
		}
		lines = append(lines, '\n')
	}
	return os.WriteFile(name, lines, 0o666)
}

// runSort times the whole process, including the startup of `dmalloc run`.
func runSort(ctx context.Context, prefix []string, input string, size uint64) (result, error) {
	output := input + ".sorted"
	defer os.Remove(output)
	began := time.Now()
	command := slices.Concat(prefix, []string{"sort", "--parallel=1", "-S", "200M", "-o", output, input})
	if err := runWorkload(ctx, []string{"LC_ALL=C"}, command); err != nil {
		return result{}, err
	}

	took := time.Since(began)
	sorted, err := os.ReadFile(output)
	return result{
		seconds:  took.Seconds(),
		checksum: fmt.Sprintf("%x", sha256.Sum256(sorted)),
		peak:     size / lineLength * (lineLength + lineOverhead),
	}, err
}

// runWorkload runs a command that prints only the word "result" and the given values, or nothing if there are none. Any
// other output is an error, so that a warning that paging is unavailable cannot pass for a fast run.
func runWorkload(ctx context.Context, env, command []string, values ...any) error {
	cmd := peer.Command(ctx, command...)
	cmd.Env = append(os.Environ(), env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s failed: %w: %.500s", command[0], err, out)
	}

	text := strings.TrimSpace(string(out))
	if text == "" && len(values) == 0 {
		return nil
	}
	if fields, ok := strings.CutPrefix(text, "result "); ok && !strings.Contains(fields, "\n") {
		if _, err := fmt.Sscan(fields, values...); err == nil {
			return nil
		}
	}
	return fmt.Errorf("%s printed unexpected output: %.500q", command[0], text)
}
