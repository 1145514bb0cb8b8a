package main

import (
	"fmt"
	"net"
	"os"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"dmalloc/internal/cluster"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// witnessCommand watches a cluster for people who do not run it.
func witnessCommand() *cobra.Command {
	var w watch
	var address, dir, keys, name string
	var compare []string
	var every time.Duration
	var once bool
	cmd := &cobra.Command{
		Use:   "witness --connect HOST:PORT --state FILE",
		Short: "watch that a cluster shows one history of receipts to everybody",
		Long: `witness asks a cluster for the trees of its receipts, again and again. It signs each one that continues what it has seen, and
cries out, with both signed trees, if one does not: then somebody has changed or cut off the cluster's history. Run it on a machine
that the people who run the cluster cannot change.

--state names the file in which it remembers what it has seen. The file has the witness's private key, too: let nobody else read it.
The first time, --keys gives the keys of the cluster; without it they are taken from the cluster as it is now.

--compare checks that a receipt of yours, or a tree that somebody else was shown, belongs to the same history.

The exit status is 1 if there are two histories, or with --once if a company could not be checked.`,
		Example: "  dmalloc witness --connect 10.0.0.2:7000 --state seen.txt --keys keys.txt\n" +
			"  dmalloc witness --connect 10.0.0.2:7000 --state seen.txt --once --compare hello.tlog-proof",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch {
			case w.output != "table" && w.output != "json":
				return usage("-o %s: use table or json", w.output)
			case w.file == "":
				return usage("witness needs --state FILE: there it remembers what it has seen")
			case every < time.Second:
				return usage("--every %v is too often; use 1s or more", every)
			}
			if address == "" {
				address = net.JoinHostPort("127.0.0.1", strconv.Itoa(cluster.UsualPort))
			}
			unlock, err := w.open(keys)
			if err != nil {
				return err
			}
			defer unlock()
			c, _, _, err := attach(cmd.Context(), address, dir, w.patience)
			if err != nil {
				return err
			}
			defer c.Close()
			w.heap = c.Heap
			if err := w.begin(cmd.Context(), name); err != nil {
				return err
			}
			good := w.round(cmd.Context())
			for _, file := range compare {
				good = w.compare(cmd.Context(), file) && good
			}
			for !once && w.forks == 0 && wait.Sleep(cmd.Context(), every) {
				w.round(cmd.Context())
			}
			if w.forks > 0 || once && !good {
				return exit{status: exitFailed}
			}
			return nil
		},
	}
	fl := cmd.Flags()
	fl.StringVar(&address, "connect", os.Getenv("DMALLOC_CONNECT"), "HOST:PORT of any node (default: $DMALLOC_CONNECT, or 127.0.0.1:7000)")
	pathVar(fl, &w.file, "state", "", "the file in which the witness remembers what it has seen")
	pathVar(fl, &keys, "keys", "", "the file with the cluster's keys; needed once, and again when nodes have new ones")
	fl.StringVar(&name, "name", "", "the witness's name in what it signs, when it begins (default: witness/ and this machine's name)")
	fl.StringArrayVar(&compare, "compare", nil, "a receipt, or a signed tree, that should belong to the same history; may be given several times")
	fl.DurationVar(&every, "every", time.Minute, "how long to wait before asking again")
	fl.BoolVar(&once, "once", false, "ask once, and end")
	fl.DurationVar(&w.patience, "timeout", 5*time.Second, "how long connecting, and the answers about a company, may take")
	fl.StringVarP(&w.output, "output", "o", "table", "how results are printed: table or json")
	pathVar(fl, &dir, "certs", "", certsUsage)
	return cmd
}

// witnessed is what a witness says of a company's tree, as JSON.
type witnessed struct {
	Company message.CompanyID `json:"company"`
	OK      bool              `json:"ok"`
	File    string            `json:"file,omitempty"` // that was compared
	Origin  string            `json:"origin,omitempty"`
	Size    int64             `json:"size"`
	Before  int64             `json:"before"` // leaves that were seen the last time, of the same generation or an earlier one
	Root    string            `json:"root,omitempty"`
	Signed  string            `json:"signed,omitempty"` // by the owners and the witness
	Error   *refusal          `json:"error,omitempty"`
	Seen    string            `json:"seen,omitempty"`  // of two histories: what the witness had signed,
	Shown   string            `json:"shown,omitempty"` // and what does not continue it
}

func (s witnessed) text() string {
	tree := count(int(s.Size), "receipt", "receipts")
	switch {
	case s.File != "":
		return fmt.Sprintf("%s belongs to the history of company %s that was seen: %s", s.File, s.Company, tree)
	case s.Before == 0:
		return fmt.Sprintf("company %s: %s, seen for the first time; signed", s.Company, tree)
	}
	return fmt.Sprintf("company %s: %s, after the %d that were seen before; signed", s.Company, tree, s.Before)
}
