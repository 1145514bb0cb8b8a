// Command dmalloc runs, inspects and tests a heap that is replicated across a cluster. Each subcommand has its own file, which
// turns flags into a configuration, calls other packages to do the work, and maps errors to an exit status.
//
// # Terms
//
//   - The launcher is the process that has started a cluster's nodes, and that stops them and injects faults. A standalone node
//     has none. The launcher keeps a numbered list of the cluster's events, which its method Chronicle returns.
//   - A node has two addresses. Its message address is for dmalloc's own protocol, which nodes and Go clients speak. Its HTTP
//     address is for the web page and the HTTP API.
//   - A node's control socket is a Unix socket, through which programs on the same machine reach the node and its mapd (the
//     paging daemon). The control port is different: there nodes and clients reach the launcher.
//   - A persistent cluster has a data directory that the user named with --data. Any other cluster is temporary.
//   - The directory, without "data", is company 0, which stores the cluster's metadata (message.Directory). The method Present
//     lists the nodes that have not left the cluster permanently.
//   - A hostfile lists the hosts of a cluster. A host's slots are the number of nodes that it may run. The agent is the remote
//     shell, such as ssh, that reaches the hosts.
//   - A token is a secret that a caller presents to a node. It is unrelated to the fencing token of a lock.
//   - A session is one run of the shell (package repl), whether interactive or scripted.
//   - client.Heap is the client's API for the whole cluster. A client.Conn is a Heap with its connections, and must be closed.
//     Its method Home returns the node through which it enters the cluster.
//
// # Conventions
//
//   - A subcommand fails by returning an error of type exit, which has the exit status. The function usage makes one for a
//     mistake on the command line. startExit and connectExit make one from a failure to start or to reach a cluster.
//   - The flags of a subcommand are the fields of a struct, such as upFlags. Its method add registers them, given notes which
//     ones the user has set, and check validates them.
//   - tell prints a message for the user to standard error. Standard output is for results. launcherNotices prints the messages
//     that may arrive while a shell is running.
//   - startCluster (cluster.go) starts a cluster, and makes this process its launcher. attach (shell.go) and the type target
//     (target.go) connect to a cluster that is already running. attach returns the connection, the cluster's launcher or nil,
//     and the options for further connections.
//   - variableOf returns the environment variable of a flag, such as DMALLOC_CERTS for --certs.
package main

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dmalloc/cmd/internal/flags"
	"dmalloc/internal/sys/initguard"
	_ "dmalloc/internal/sys/sysmon" // saves CPU time by making the Go runtime's monitor thread wake up less often
	"dmalloc/message"
)

// Exit statuses, as documented in docs/shell.md.
const (
	exitOK        = 0
	exitFailed    = 1 // a command of the script failed
	exitUsage     = 2 // the command line was wrong
	exitNoCluster = 3 // no cluster could be started or reached

	exitDegraded    = 1 // `dmalloc status`: all data is available, but something needs attention
	exitUnavailable = 4 // `dmalloc status`: some data is unavailable
)

// exit is an error that carries an exit status through cobra. The function run prints err, and returns status. If err is nil,
// nothing is printed, which suits a command that has already reported its result.
type exit struct {
	status int
	err    error
}

func (e exit) Error() string {
	if e.err == nil {
		return ""
	}
	return e.err.Error()
}

func (e exit) Unwrap() error { return e.err }

// root returns the command dmalloc, with all its subcommands.
func root() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "dmalloc",
		Short: "run, inspect and test a heap that is replicated across a cluster",
		Long: `dmalloc provides one heap for a whole cluster. Any machine can allocate, write, read and free blocks of memory.
Each block is replicated on several nodes, so it survives the failure of a machine.

  dmalloc up -n 5                    start five local nodes and open a shell (type h for help)
  dmalloc up -n 3 -c 'm 100; t'      start three nodes, run two commands, and stop
  dmalloc up -n 3 --detach --data d  start a persistent cluster in the background
  dmalloc shell --connect HOST:PORT  open a shell on a running cluster`,
		SilenceErrors: true,
		SilenceUsage:  true,
		Version:       version(),

		PersistentPreRunE: applyEnvironment,
	}

	for _, g := range groups() {
		cmd.AddGroup(&cobra.Group{ID: g.title, Title: g.title + ":"})
		for _, c := range g.commands {
			c.GroupID = g.title
			cmd.AddCommand(c)
		}
	}

	// Only dmalloc itself runs these, so they are hidden.
	cmd.AddCommand(
		hostAgentCommand(),
		mapdCommand(),
		probeCommand(),
		lockProbeCommand(),
		superviseCommand(),
		watchdogCommand(),
	)

	// Cobra has two built-in commands. Describe them in the style of the others.
	cmd.SetHelpCommandGroupID(docsGroup)
	cmd.SetCompletionCommandGroupID(docsGroup)
	cmd.InitDefaultHelpCmd()
	cmd.InitDefaultCompletionCmd()
	for _, c := range cmd.Commands() {
		switch c.Name() {
		case "help":
			c.Short = "show help for a command"
		case "completion":
			c.Short = "generate a completion script for bash, zsh, fish or PowerShell"
		}
	}

	cmd.Flags().BoolP("help", "h", false, "show this help")
	cmd.Flags().BoolP("version", "v", false, "print the version")
	cmd.SetFlagErrorFunc(suggestFlag)
	cmd.SetUsageFunc(withShortBoolFlags(cmd.UsageFunc()))
	flags.WrapNumbers(cmd) // so that numbers and durations are written as in the shell
	return cmd
}

// group is a part of the root command's help.
type group struct {
	title    string
	commands []*cobra.Command
}

// docsGroup is the title of the group that also holds cobra's built-in commands.
const docsGroup = "Documentation"

func groups() []group {
	return []group{
		{"Run a cluster", []*cobra.Command{upCommand(), shellCommand(), downCommand(), nodeCommand(), certsCommand()}},
		{"Run programs on the heap", []*cobra.Command{runCommand(), preloadCommand(), lockCommand()}},
		{"Back up and verify data", []*cobra.Command{snapCommand(), verifyCommand(), witnessCommand(), docCommand()}},
		{"Monitor and troubleshoot", []*cobra.Command{statusCommand(), topCommand(), doctorCommand(), sysdumpCommand()}},
		{"Test and benchmark", []*cobra.Command{drillCommand(), benchCommand()}},
		{docsGroup, []*cobra.Command{docsCommand()}},
	}
}

// Package initguard may have changed to another working directory, to protect the initialization of Dragonboat (the Raft
// library). Package main is initialized after every library, so it is now safe to change back.
func init() { initguard.RestoreWorkingDirectory() }

func main() { os.Exit(run(os.Args[1:])) }

// run is main without the exit, for tests.
func run(args []string) int {
	cmd := root()
	if rank, ranks, found := mpiRank(os.Getenv); found && mayStartCluster(cmd, args) {
		return refuseRanks(rank, ranks)
	}

	cmd.SetArgs(args)
	executed, err := cmd.ExecuteC()
	if err == nil {
		return exitOK
	}

	if e, ok := errors.AsType[exit](err); ok {
		if e.err != nil {
			tell("dmalloc: %v", e.err)
		}
		return e.status
	}

	// Any other error comes from cobra, and is a usage error. Cobra spreads its suggestions over several lines, so join them.
	text := strings.ReplaceAll(err.Error(), "\n\nDid you mean this?", "; did you mean")
	oneLine := strings.Join(strings.Fields(text), " ")
	fmt.Fprintf(os.Stderr, "dmalloc: %s; see %s --help\n", oneLine, executed.CommandPath())
	return exitUsage
}

// usage returns a usage error.
func usage(format string, args ...any) error { return exit{exitUsage, fmt.Errorf(format, args...)} }

// replaceAfter is the value of --replace-after: the milliseconds that a node may be down before it is replaced. Negative means never,
// and zero means that the flag was not given.
type replaceAfter int

func (p *replaceAfter) String() string {
	switch {
	case *p == 0:
		return ""
	case *p < 0:
		return "never"
	}
	return (time.Duration(*p) * time.Millisecond).String()
}

func (p *replaceAfter) Type() string  { return "duration" }
func (p *replaceAfter) ParsesItself() {}

func (p *replaceAfter) Set(text string) error {
	if text == "never" || text == "0" {
		*p = -1
		return nil
	}
	d, err := message.ParseDuration(text)
	if err != nil || d < minReplaceAfter || d > maxReplaceAfter {
		return message.Errorf(message.InvalidArgument, "invalid duration %s: expected %v to %v, or never; include a unit, such as 5s",
			message.Quote(text), minReplaceAfter, maxReplaceAfter)
	}
	*p = replaceAfter(d.Milliseconds())
	return nil
}

const (
	minReplaceAfter = 500 * time.Millisecond // with less, a slow election would look like a dead node
	maxReplaceAfter = 24 * 24 * time.Hour    // what fits in 32 bits of milliseconds
)
