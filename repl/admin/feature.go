package admin

import (
	"context"
	"slices"

	"dmalloc/client"
	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/internal/lab/sysdump"
	"dmalloc/message"
	"dmalloc/repl"
)

// Feature describes the commands of this package to the shell.
func Feature() repl.Feature {
	return repl.Feature{
		Verbs: slices.Concat(processVerbs(), clusterVerbs(), viewVerbs(), memberVerbs()),
		Groups: map[string][]string{
			"basic commands":  {"kill", "revive"},
			"monitoring":      {"status", "top", "nodes", "companies", "log", "stats", "memory", "trace", "graph", "sql", "sysdump"},
			"fault injection": {"pause", "resume"},
			"administration":  {"node", "replicas", "lead", "verify", "recover", "upgrade"}, // verify is in package drills
		},
		Files: map[string]repl.FileUse{
			"graph":   repl.FileSafe | repl.FileStdout | repl.FileReport, // it replaces only graphs
			"sysdump": repl.FileReport,
		},
		Close: func(s *repl.Shell) {
			unfollow(s)
			closeViewers(s)
		},
		Values: map[string]string{
			"HOST":      "a host name or IP address, as in the hostfile",
			"ZONE":      "the name of an availability zone or rack",
			"--zone":    "the zone of HOST, if the hostfile gives it none",
			"--last":    "print the previous trace without running its command again",
			"QUERY":     "one SELECT statement, which takes the rest of the line",
			"--power":   "simulate a power failure: writes that were not fsynced are lost or torn",
			"--machine": "include the node's mapd process, which holds the pages of programs on that machine",
			"--once":    "print one frame and exit",
			"--follow":  "rewrite the file whenever the graph changes, until the shell exits",
			"--wipe":    "start the node with an empty disk, so that it copies its data from the other owners",
			"on|off":    "turn it on or off",
			"registers": "only the registers, and no company",
			"all":       "every node that the command applies to",
			"lead all":  "every company that the node owns",
			nobody:      "no preferred leader",
			graphKinds:  "the graph to draw; the default is allocations",
		},
	}
}

// Heap is what these commands need of a cluster, in addition to repl.Heap.
type Heap interface {
	sysdump.Source
	// CheckUpgrade returns an error if the cluster cannot be upgraded now.
	CheckUpgrade(ctx context.Context) error
	// Raise upgrades a cluster without a launcher to the latest data format, and returns that format.
	Raise(ctx context.Context) (format int, err error)
	SQL(ctx context.Context, query string) (message.Rows, error)
	Log(ctx context.Context, company message.CompanyID, all bool, count int) ([]message.LogLine, error)
	RaftLogs(ctx context.Context, company message.CompanyID, before raftlog.View) (raftlog.View, error)
	Stats(ctx context.Context) ([]message.NodeStats, error)
	Picture(ctx context.Context) (client.Picture, error)
	// WatchPicture calls show immediately and after every change, from one goroutine, until ctx ends.
	WatchPicture(ctx context.Context, show func(client.Picture)) error
	Lead(ctx context.Context, company message.CompanyID, node message.NodeID) error
	// LeadAll sets the master, and ClearMaster clears it.
	LeadAll(ctx context.Context, node message.NodeID) (client.Mastery, error)
	ClearMaster(ctx context.Context) error
	SetReplicas(ctx context.Context, n int) error
	// Failover calls down to stop a node, and waits until its companies have new leaders. It returns the error of down.
	Failover(ctx context.Context, node message.NodeID, down func(context.Context) error) (client.Failover, error)
	// Survey reports what survives of a company that has lost its majority.
	Survey(ctx context.Context, company message.CompanyID) (client.Recovery, error)
	// Recover starts a new generation from the survivors. Without yes, it fails with an error that says what may be lost.
	Recover(ctx context.Context, company message.CompanyID, yes bool) (client.Recovery, error)
	Mapds(ctx context.Context) map[message.NodeID]message.MapdReport
}

// heap returns the shell's cluster, with the methods that this package needs.
func heap(s *repl.Shell) Heap { return s.Options.Heap.(Heap) }
