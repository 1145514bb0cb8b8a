package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"dmalloc/cmd/dmalloc-bench/internal/harness"
	"dmalloc/cmd/dmalloc-bench/internal/scale"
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

	if f.keys != 0 {
		all = append(all, scale.Dataset{Keys: f.keys})
	}
	if f.heap != 0 {
		all = append(all, scale.Dataset{Heap: f.heap})
	}
	return all, nil
}

// runSizes implements `dmalloc-bench scale` with --keys or --heap. It measures operations such as a restart or a backup on large data sets.
func (f *scaleFlags) runSizes(ctx context.Context, out io.Writer) error {
	datasets, err := f.datasets()
	if err != nil {
		return err
	}

	measured, err := findSubject(ctx)
	if err != nil {
		return err
	}
	r := scale.SizeReport{Date: time.Now(), Version: measured.version, Machine: measured.machine, Command: commandLine()}

	printProgress := func(d scale.Dataset, c scale.Cost) {
		if !f.quiet {
			fmt.Fprintf(os.Stderr, "%s: %s took %.1f s\n", d, c.Step, c.Seconds)
		}
	}
	// Here --for is not the length of a measurement, but how long the nodes must be quiet before the next step begins.
	s := harness.Sizing{Programs: measured.Programs, Quiet: f.length, Progress: printProgress}

	var failed []string
	for _, d := range datasets {
		result, err := s.Measure(ctx, d)
		if err != nil {
			failed = append(failed, "benchmark aborted: "+err.Error())
		}
		r.Results = append(r.Results, result) // even a partial result is reported
		failed = append(failed, result.Failures()...)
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
	if err == nil && f.write != "" && ctx.Err() == nil { // an interrupted run does not replace the page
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
