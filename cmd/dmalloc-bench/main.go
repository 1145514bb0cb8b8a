// Command dmalloc-bench compares dmalloc with other systems, and measures how it scales.
//
// It is a module of its own, so that dmalloc contains none of the drivers for those systems, and needs none of their libraries. It
// runs the dmalloc in its own directory, or else the one in PATH, which must be built from the same source.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"

	"github.com/spf13/cobra"

	"dmalloc/cmd/dmalloc-bench/internal/compare"
	"dmalloc/cmd/dmalloc-bench/internal/harness"
	"dmalloc/cmd/internal/flags"
	"dmalloc/internal/sys/initguard"
	"dmalloc/internal/sys/platform"
	_ "dmalloc/internal/sys/sysmon" // as in dmalloc, so that an embedded node is measured as it really runs
)

// Exit statuses, as in dmalloc.
const (
	exitFailed    = 1
	exitUsage     = 2 // the command line was wrong
	exitNoCluster = 3 // no cluster could be started
)

// exit is an error that carries an exit status through cobra.
type exit struct {
	status int
	error
}

func usage(format string, args ...any) error { return exit{exitUsage, fmt.Errorf(format, args...)} }

// Package initguard has protected the initialization of Dragonboat, which is over when this runs.
func init() { initguard.RestoreWorkingDirectory() }

func main() {
	_ = os.Unsetenv("DMALLOC_CERTS") // the child processes connect to clusters without certificates

	root := &cobra.Command{
		Use:           "dmalloc-bench",
		Short:         "compare dmalloc with other systems, and measure how it scales",
		SilenceErrors: true,
		SilenceUsage:  true,
	}
	root.CompletionOptions.DisableDefaultCmd = true
	root.AddCommand(compareCommand(), scaleCommand(), clientCommand(), probeCommand(), rawNodeCommand(), tidyCommand())
	flags.WrapNumbers(root)

	executed, err := root.ExecuteC()
	if err == nil {
		return
	}
	e, ok := errors.AsType[exit](err)
	if !ok { // it comes from cobra, which spreads its suggestions over several lines
		oneLine := strings.Join(strings.Fields(err.Error()), " ")
		e = exit{exitUsage, fmt.Errorf("%s; see %s --help", oneLine, executed.CommandPath())}
	}
	fmt.Fprintln(os.Stderr, "dmalloc-bench: "+e.Error())
	os.Exit(e.status)
}

// untilStopped returns the context of a benchmark, which ends at Ctrl-C or another signal to stop.
func untilStopped(cmd *cobra.Command) (context.Context, context.CancelFunc) {
	return signal.NotifyContext(cmd.Context(), platform.StopSignals(os.Interrupt)...)
}

// subject is the dmalloc that is measured, and the machine that it runs on.
type subject struct {
	harness.Programs
	version string
	machine compare.Machine
}

func findSubject(ctx context.Context) (s subject, err error) {
	s.Programs, err = harness.FindPrograms()
	if err == nil {
		s.version, err = s.Version(ctx)
	}
	if err != nil {
		return s, exit{exitNoCluster, err}
	}

	s.machine, err = compare.Look(os.TempDir())
	if err != nil {
		return s, exit{exitFailed, fmt.Errorf("inspect the machine: %w", err)}
	}
	return s, nil
}

// warnIfBusy tells the user if other programs will distort the results.
func (s subject) warnIfBusy() {
	if busy := s.machine.Busy(); busy != "" {
		fmt.Fprintln(os.Stderr, "dmalloc-bench: "+busy)
	}
}
