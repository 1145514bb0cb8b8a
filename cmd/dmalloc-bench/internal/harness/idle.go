package harness

import (
	"context"
	"fmt"
	"io/fs"
	"path/filepath"
	"syscall"
	"time"

	"dmalloc/cmd/dmalloc-bench/internal/delay"
	"dmalloc/internal/lab/bench/rig"
	"dmalloc/internal/sys/platform"
)

// idleAfter is how long after its start or its last operation a system counts as idle.
const idleAfter = 3 * time.Second

// idle returns the CPU use of an idle system's processes, in percent of a core.
func (c *Comparison) idle(ctx context.Context, system string) (float64, error) {
	var pids []int
	if h := c.heaps[system]; h != nil {
		pids = processes(h)
	} else {
		pids = c.servers[system].Processes()
	}
	if err := rig.Pause(ctx, idleAfter); err != nil {
		return 0, err
	}
	return cpuPercent(ctx, pids, c.cfg.Length)
}

const (
	settleLimit    = time.Minute
	settledPercent = 4 // of a core, per server process; heartbeats use less
)

// settle waits until the servers have finished the work that an earlier measurement left, such as saving a heap or compacting a
// log. It reports whether they did so within settleLimit.
func (c *Comparison) settle(ctx context.Context) bool {
	var pids []int
	for _, h := range c.heaps {
		pids = append(pids, processes(h)...)
	}
	for _, s := range c.servers {
		pids = append(pids, s.Processes()...)
	}

	period := min(c.cfg.Length/4, time.Second/2)
	idlePercent := float64(settledPercent * len(pids))
	begin := time.Now()
	for time.Since(begin) < settleLimit {
		syscall.Sync() // the kernel's writeback would not show in the servers' CPU time
		percent, err := cpuPercent(ctx, pids, period)
		if err != nil || percent <= idlePercent { // an error means a dead server, which the measurement will report
			return true
		}
	}
	return false
}

// cpuPercent measures the CPU use of processes over a period, in percent of a core.
func cpuPercent(ctx context.Context, pids []int, length time.Duration) (float64, error) {
	begin := time.Now()
	from, err := processorTime(pids)
	if err != nil {
		return 0, err
	}
	if err := rig.Pause(ctx, length); err != nil {
		return 0, err
	}
	to, err := processorTime(pids)
	return 100 * (to - from).Seconds() / time.Since(begin).Seconds(), err
}

// startTime measures the startup time of a second instance of a system, and stops that instance.
func (c *Comparison) startTime(ctx context.Context, system string) (time.Duration, error) {
	begin := time.Now()
	if shape, ours := c.shape(system); ours {
		h, err := c.start(ctx, shape)
		if err != nil {
			return 0, err
		}
		defer h.Close()
		return time.Since(begin), nil
	}
	s, err := c.startPeer(ctx, system, delay.Conditions{})
	if err != nil {
		return 0, err
	}
	defer s.Close()
	return s.Started, nil
}

// processorTime returns the total CPU time of some local processes.
func processorTime(pids []int) (sum time.Duration, err error) {
	for _, pid := range pids {
		used, err := platform.ProcessorTime(pid)
		if err != nil {
			return 0, fmt.Errorf("read the CPU time of process %d: %w", pid, err)
		}
		sum += used
	}
	return sum, nil
}

// diskUse returns the disk space used under some directories. It ignores files that are deleted during the walk.
func diskUse(dirs []string) (sum uint64) {
	count := func(_ string, e fs.DirEntry, err error) error {
		if err != nil {
			return nil
		}
		if info, err := e.Info(); err == nil {
			const blockSize = 512 // see stat(2)
			sum += uint64(info.Sys().(*syscall.Stat_t).Blocks) * blockSize
		}
		return nil
	}
	for _, dir := range dirs {
		_ = filepath.WalkDir(dir, count)
	}
	return sum
}
