package program

import (
	"bytes"
	"context"
	"embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"dmalloc/cmd/dmalloc-bench/internal/peer"
	"dmalloc/internal/preload"
)

// Workloads of parallel programs.
const (
	Mutex   = "a C program with a second, idle thread and a shared memory object locks and unlocks a private mutex"
	Handoff = "C programs on nodes 0 and 1 pass a mutex back and forth, timed from the unlock until the lock of a waiter that has waited for 1 ms returns"
	Malloc  = "a C program allocates 1,000 blocks of random sizes, writes to each, and frees them in another order"
	Stencil = "the example stencil.c times 50 steps with two ranks, which are processes on two nodes or threads of one process"
	Join    = "psql times a self-join of a table of integers, with two parallel workers and warm buffers"
)

// ParallelWorkloads lists the workloads of RunParallel.
var ParallelWorkloads = []string{Mutex, Handoff, Malloc, Stencil, Join}

//go:embed source
var source embed.FS

// resultPattern matches only if the output is a single number, so that a run with a warning from dmalloc does not count.
const resultPattern = `^([0-9.e-]+)\n$`

// RunParallel runs one of ParallelWorkloads, and returns microseconds for Handoff and seconds for the others. size counts
// operations, or rows for Stencil and Join. Files remain in dir for later calls. run.With returns the prefix `dmalloc run
// OPTIONS --`, or nil if run is nil, so the same code runs the baseline without dmalloc.
func RunParallel(ctx context.Context, work string, run Launcher, dir string, size uint64) (float64, error) {
	count := fmt.Sprint(size)
	switch work {
	case Stencil:
		return stencil(ctx, run.With("-n", "2"), dir, count)
	case Join:
		servers, _ := filepath.Glob("/usr/lib/postgresql/*/bin/postgres")
		if len(servers) == 0 {
			return 0, &peer.Missing{Why: "PostgreSQL is not installed in /usr/lib/postgresql; on Debian, run apt-get install postgresql"}
		}
		script, _ := source.ReadFile("source/join.sh")
		binDir := filepath.Dir(servers[len(servers)-1])
		command := []string{"bash", "-c", string(script), "join.sh", binDir, dir, count}
		command = append(command, run.With("--shm")...)
		return runForNumber(ctx, resultPattern, command...)
	}

	// The other workloads are single C files.
	name := map[string]string{Mutex: "mutex", Handoff: "handoff", Malloc: "malloc"}[work]
	program, err := compile(ctx, dir, run != nil, "source/"+name+".c")
	if err != nil {
		return 0, err
	}
	if work == Handoff {
		first := append(run.With("--node", "0"), program, count, "0")
		second := append(run.With("--node", "1"), program, count, "1")
		return handoff(ctx, first, second)
	}
	command := append(run.With("--shm"), program, count)
	return runForNumber(ctx, resultPattern, command...)
}

// compile builds a program from embedded files in a new directory. For a cluster, it defines CLUSTER and links the library.
func compile(ctx context.Context, dir string, cluster bool, files ...string) (program string, err error) {
	if _, err := exec.LookPath("cc"); err != nil {
		return "", &peer.Missing{Peer: "a C compiler", Program: "cc", Package: "gcc"}
	}

	dir, err = os.MkdirTemp(dir, "c-")
	if err != nil {
		return "", err
	}
	err = errors.Join(
		os.CopyFS(dir, source),
		os.CopyFS(dir, preload.Examples),
		os.WriteFile(filepath.Join(dir, "dmalloc.h"), []byte(preload.Header), 0o644),
	)
	if err != nil {
		return "", err
	}

	command := []string{"cc", "-O2", "-Wall", "-Wextra", "-Werror", "-pthread", "-I.", "-o", "program"}
	cc := peer.Command(ctx, append(command, files...)...)
	cc.Dir = dir
	if cluster {
		library, err := preload.Library(ctx)
		if err != nil {
			return "", err
		}
		cc.Args = append(cc.Args, "-DCLUSTER", library)
	}
	if out, err := cc.CombinedOutput(); err != nil {
		return "", fmt.Errorf("compile %s: %w: %.500s", files[0], err, out)
	}
	return filepath.Join(dir, "program"), nil
}

// stencil runs the workload Stencil, and returns its seconds. With a command prefix, that is the time of two ranks on the
// cluster. If prefix is nil, it is the time of two threads. The threads run in either case, to provide the expected checksum.
func stencil(ctx context.Context, prefix []string, dir, size string) (float64, error) {
	run := func(prefix []string, cluster bool, files ...string) (seconds float64, checksum []byte, err error) {
		program, err := compile(ctx, dir, cluster, files...)
		if err != nil {
			return 0, nil, err
		}

		var stderr bytes.Buffer
		cmd := peer.Command(ctx, append(prefix, program, size, "50")...)
		cmd.Stderr = &stderr
		checksum, err = cmd.Output()
		if err == nil {
			_, err = fmt.Sscanf(stderr.String(), "50 steps took %g s", &seconds)
		}
		if err != nil {
			return 0, nil, fmt.Errorf("run the stencil: %w: %.500s", err, &stderr)
		}
		return seconds, checksum, nil
	}

	// threads.c runs the ranks as threads of one process.
	seconds, want, err := run([]string{"env", "DMALLOC_RANKS=2"}, false, "examples/stencil.c", "examples/threads.c")
	if err != nil || prefix == nil {
		return seconds, err
	}

	seconds, got, err := run(prefix, true, "examples/stencil.c")
	if err == nil && !bytes.Equal(got, want) {
		err = fmt.Errorf("the stencil printed %q on two nodes, but %q with threads", got, want)
	}
	return seconds, err
}

// handoff runs two commands, each with its output connected to the other's input. The first prints the result on standard error.
func handoff(ctx context.Context, first, second []string) (value float64, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	var stderrA, stderrB bytes.Buffer
	a := peer.Command(ctx, first...)
	b := peer.Command(ctx, second...)
	a.Stderr = &stderrA
	b.Stderr = &stderrB
	a.Stdin, err = b.StdoutPipe()
	if err != nil {
		return 0, err
	}
	a.Stdout, err = b.StdinPipe()
	if err != nil {
		return 0, err
	}

	if err := b.Start(); err != nil {
		return 0, err
	}
	err = a.Run()
	if err != nil {
		cancel()
	}
	err = errors.Join(err, b.Wait())
	if err == nil {
		_, err = fmt.Sscan(stderrA.String(), &value)
	}
	if err != nil {
		return 0, fmt.Errorf("hand over the mutex: %w: %.500s%.500s", err, &stderrA, &stderrB)
	}
	return value, nil
}
