package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"dmalloc/internal/lab/bench/compare"
	"dmalloc/internal/lab/bench/rig"
	"dmalloc/internal/lab/bench/scale"
	"dmalloc/message"
	"dmalloc/repl"
)

// datasets returns the data sets that --keys and --heap select.
func (f *scaleFlags) datasets() (all []scale.Dataset, err error) {
	switch {
	case len(f.rows) > 0:
		return nil, usage("--rows cannot be combined with --keys or --heap; run them separately")
	case f.keys != 0 && f.keys < scale.MinKeys:
		return nil, usage("invalid --keys %d: expected at least %d", f.keys, scale.MinKeys)
	case f.heap != 0 && f.heap < scale.MinHeap:
		return nil, usage("invalid --heap %s: expected at least %s", message.SizeText(f.heap), message.SizeText(scale.MinHeap))
	}
	for _, d := range []scale.Dataset{{Keys: f.keys}, {Heap: f.heap}} {
		if d != (scale.Dataset{}) {
			all = append(all, d)
		}
	}
	return all, nil
}

// runSizes measures operations on large data sets.
func (f *scaleFlags) runSizes(ctx context.Context, out io.Writer) error {
	datasets, err := f.datasets()
	if err != nil {
		return err
	}
	r := scale.SizeReport{Date: time.Now(), Version: version(), Command: strings.Join(append([]string{"dmalloc"}, os.Args[1:]...), " ")}
	if r.Machine, err = compare.Look(os.TempDir()); err != nil {
		return exit{exitFailed, fmt.Errorf("inspect the machine: %w", err)}
	}
	s := rig.Sizing{Start: startBenchCluster, Quiet: f.length, Progress: func(d scale.Dataset, c scale.Cost) {
		if !f.quiet {
			fmt.Fprintf(os.Stderr, "%s: %s took %.1f s\n", d, c.Step, c.Seconds)
		}
	}}
	if s.Program, err = rig.This(); err != nil {
		return exit{exitFailed, err}
	}
	var failed []string
	for _, d := range datasets {
		x, err := s.Measure(ctx, d)
		if err != nil {
			failed = append(failed, "benchmark aborted: "+err.Error())
		}
		r.Results, failed = append(r.Results, x), append(failed, x.Failures()...)
		if err != nil {
			break
		}
	}
	r.Took = time.Since(r.Date)
	if f.output == "json" {
		err = r.JSON(out)
	} else {
		err = r.Table(out)
	}
	if err == nil && f.write != "" && ctx.Err() == nil {
		err = repl.ReplaceFile(filepath.Join(f.write, scale.SizePageFile), r.Page)
	}
	if err == nil && len(failed) > 0 {
		err = fmt.Errorf("%s", strings.Join(failed, "; "))
	}
	if err != nil {
		return exit{exitFailed, err}
	}
	return nil
}
