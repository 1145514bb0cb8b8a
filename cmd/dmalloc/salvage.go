package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"dmalloc/internal/server/snapshots/salvage"
	"dmalloc/message"
	"dmalloc/repl"
)

// snapSalvageCommand builds a snapshot file from the data directories of a stopped cluster.
func snapSalvageCommand() *cobra.Command {
	var dirs []string
	cmd := &cobra.Command{
		Use:   "salvage FILE --data DIR",
		Short: "make a snapshot file from the surviving data directories of a stopped cluster",
		Long: `Write all data that survives in the data directories to FILE, for use with ` + "`dmalloc up --restore FILE` or `snap restore FILE`" + `.
It needs no majority and no earlier snapshot. Stop all nodes first, and specify every directory that survives, even a damaged one.
The directories are not modified.

Each company comes from its most advanced replica. The command lists which parts are complete, which may be stale and which are
missing; a missing company is restored empty. It needs enough memory for the largest company. If FILE is -, the snapshot is
written to standard output.`,
		Example: "  dmalloc snap salvage heap.snap --data /var/lib/dmalloc\n  dmalloc snap salvage heap.snap --data db1 --data db4",
		Args:    cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			if err := expandDataDirs(dirs); err != nil {
				return err
			}
			file := args[0]
			for _, dir := range dirs {
				if file != "-" && isBelow(filepath.Dir(file), dir) {
					return usage("cannot write %s: it is inside the data directory %s; choose another place", file, dir)
				}
			}

			var report *salvage.Report
			err := repl.ReplacePrivateFile(file, func(w io.Writer) (err error) {
				report, err = salvage.Write(w, dirs, time.Now())
				return err
			})
			if err != nil {
				return exit{exitFailed, err}
			}
			return printSalvage(report, file)
		},
	}
	cmd.Flags().StringArrayVar(&dirs, "data", nil, dataDirsUsage)
	return cmd
}

// isBelow reports whether the directory inner is outer or inside it.
func isBelow(inner, outer string) bool {
	want, err := os.Stat(outer)
	// These errors are ignored: if the directory cannot be found, writing the file into it fails later.
	inner, _ = filepath.Abs(inner)
	inner, _ = filepath.EvalSymlinks(inner)
	if err != nil {
		return false
	}

	// Walk up to the root, which is its own parent.
	for previous := ""; inner != previous; {
		if info, err := os.Stat(inner); err == nil && os.SameFile(info, want) {
			return true
		}
		previous = inner
		inner = filepath.Dir(inner)
	}
	return false
}

// printSalvage prints which parts of the data a salvage has saved.
func printSalvage(r *salvage.Report, file string) error {
	out := reportStream(file)
	file = repl.OutputName(file)

	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	for _, p := range r.Parts {
		fmt.Fprintf(w, "%s\t%s\t%s\n", p.Name, p.State, p.Detail)
	}
	for _, text := range r.Warnings {
		fmt.Fprintln(w, "warning:", text)
	}

	// The worst state of any part (a company, or the registers) selects the verdict.
	verdicts := [...]string{
		salvage.Complete: "it has every replicated write that was acknowledged",
		salvage.Stale:    "it lacks any writes that reached only other nodes, or that follow damage in a log",
		salvage.Missing:  "the missing parts are empty; if you have more data directories, add them with --data",
	}
	fmt.Fprintf(w, "saved %.8s to %s: %s; %s\n", r.ID, file, message.RoughSize(r.Bytes), verdicts[r.Worst()])
	if r.Worst() != salvage.Complete {
		fmt.Fprintln(w, "an earlier snapshot may have more of the data; `dmalloc snap ls --data DIR` lists them")
	}
	return w.Flush()
}
