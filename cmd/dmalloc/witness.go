package main

import (
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"dmalloc/cmd/internal/flags"
	"dmalloc/internal/core/plural"
	"dmalloc/internal/launcher"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// witnessCommand audits a cluster's receipt logs on behalf of people who do not operate the cluster.
//
// Each company has an append-only log of its operations. A checkpoint is the size and root hash of that log, signed by nodes. A
// witness remembers the last checkpoint of each company, checks that the next one only appends to it, and then adds its own
// signature (cosigns it). A fork is a pair of checkpoints that cannot both belong to one log.
func witnessCommand() *cobra.Command {
	var w witnessRunner
	var address, dir, keys, name string
	var compare []string
	var every time.Duration
	var once bool
	cmd := &cobra.Command{
		Use:   "witness --connect HOST:PORT --state FILE",
		Short: "check that a cluster shows everyone the same history of receipts",
		Long: `witness polls a cluster for the signed checkpoints of its receipt logs, and cosigns each checkpoint that extends the last one
it saw. If a checkpoint does not, the cluster's history has been altered or truncated, and witness prints both checkpoints
as evidence. Run it on a machine that the cluster's operators do not control.

--state names the file that stores the checkpoints seen so far. It also contains the witness's private key, so keep it secret.
On the first run, pass the cluster's keys with --keys. Otherwise the witness trusts the keys that the cluster reports.

--compare checks that a receipt, or a checkpoint that someone else received, belongs to the same history.

The exit status is 1 if the history has forked or, with --once, if a company could not be checked.`,
		Example: "  dmalloc witness --connect 10.0.0.2:7000 --state seen.txt --keys keys.txt\n" +
			"  dmalloc witness --connect 10.0.0.2:7000 --state seen.txt --once --compare hello.tlog-proof",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch {
			case w.output != "table" && w.output != "json":
				return usage("invalid output format %s: expected table or json", w.output)
			case w.file == "":
				return usage("witness requires --state FILE, where it stores the checkpoints that it has seen")
			case every < time.Second:
				return usage("--every %v is too short; use 1s or more", every)
			}
			if address == "" {
				address = net.JoinHostPort("127.0.0.1", strconv.Itoa(launcher.DefaultPort))
			}

			unlock, err := w.open(keys) // loads the state file
			if err != nil {
				return err
			}
			defer unlock()
			c, _, _, err := attach(cmd.Context(), address, dir, w.timeout)
			if err != nil {
				return err
			}
			defer c.Close()
			w.heap = c.Heap
			if err := w.begin(cmd.Context(), name); err != nil { // creates the state file on the first run
				return err
			}

			// Check every company once, and then the files of --compare.
			good := w.round(cmd.Context())
			for _, file := range compare {
				if !w.compare(cmd.Context(), file) {
					good = false
				}
			}

			// Without --once, only a fork ends the witness. A company that could not be checked is checked again later.
			for !once && w.forks == 0 {
				if !wait.Sleep(cmd.Context(), every) {
					break
				}
				w.round(cmd.Context())
			}
			if w.forks > 0 || (once && !good) {
				return exit{status: exitFailed}
			}
			return nil
		},
	}

	fl := cmd.Flags()
	fl.StringVar(&address, "connect", "", "HOST:PORT of any node, or several separated by commas (default: $DMALLOC_CONNECT, or 127.0.0.1:7000)")
	flags.PathVar(fl, &w.file, "state", "", "file that stores the witness's key and the checkpoints it has seen")
	flags.PathVar(fl, &keys, "keys", "", "the cluster's key file; needed on the first run and whenever node keys change")
	fl.StringVar(&name, "name", "", "name in the witness's signatures, set on the first run (default: witness/HOSTNAME)")
	fl.StringArrayVar(&compare, "compare", nil, "receipt or signed checkpoint to check against the witnessed history; repeatable")
	fl.DurationVar(&every, "every", time.Minute, "polling interval")
	fl.BoolVar(&once, "once", false, "poll once and exit")
	fl.DurationVar(&w.timeout, "timeout", 5*time.Second, "time limit for connecting and for checking each company")
	fl.StringVarP(&w.output, "output", "o", "table", "output format: table or json")
	flags.PathVar(fl, &dir, "certs", "", certsUsage)
	return cmd
}

// checkpointResult is the JSON result of checking one company's checkpoint.
type checkpointResult struct {
	Company message.CompanyID `json:"company"`
	OK      bool              `json:"ok"`
	File    string            `json:"file,omitempty"` // from --compare
	Origin  string            `json:"origin,omitempty"`
	Size    int64             `json:"size"`
	Before  int64             `json:"before"` // tree size at the previous check, in this generation or an earlier one
	Root    string            `json:"root,omitempty"`
	Signed  string            `json:"signed,omitempty"` // by the owners and the witness
	Error   *jsonError        `json:"error,omitempty"`
	Seen    string            `json:"seen,omitempty"`  // after a fork: the checkpoint that the witness had signed
	Shown   string            `json:"shown,omitempty"` // after a fork: the conflicting checkpoint
}

func (s checkpointResult) text() string {
	tree := plural.Count(s.Size, "receipt")
	switch {
	case s.File != "":
		return fmt.Sprintf("%s is consistent with the witnessed history of company %s: %s", s.File, s.Company, tree)
	case s.Before == 0:
		return fmt.Sprintf("company %s: %s, seen for the first time; signed", s.Company, tree)
	}
	return fmt.Sprintf("company %s: %s, consistent with the %d seen before; signed", s.Company, tree, s.Before)
}
