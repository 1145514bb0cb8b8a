package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"dmalloc/cmd/internal/running"
	"dmalloc/internal/daemon"
	"dmalloc/internal/launcher"
	"dmalloc/internal/launcher/background"
	"dmalloc/message"
)

// With --detach, `dmalloc up` runs as two processes. The user's process calls detach, which starts the same command again in the
// background and waits. The background process is the launcher. Once the cluster is ready, it reports that from presence.serve,
// and the user's process exits.

// checkDetach refuses the flags that contradict --detach.
func (f *upFlags) checkDetach(cmd *cobra.Command) error {
	if f.data == "" {
		return usage("--detach requires --data DIR, by which `dmalloc shell` and `dmalloc down` find the cluster")
	}
	for _, name := range []string{"command", "file", "graph"} {
		if cmd.Flags().Changed(name) {
			return usage("--detach opens no shell, so it cannot be combined with --%s; pass that option to `dmalloc shell --data %s`",
				name, f.data)
		}
	}
	return nil
}

// detach starts the launcher as a background process, and waits until its cluster is ready.
func detach(s *sessionFlags) error {
	// The background process needs to know whether the user is at a terminal, to choose between the default ports and free ones.
	// It cannot see that itself, so it receives Start's argument as Child.Note. report is the JSON that presence.serve sends
	// back.
	report, err := background.Start(strconv.FormatBool(s.interactive()))
	if failed, ok := errors.AsType[*exec.ExitError](err); ok && failed.Exited() {
		return exit{status: failed.ExitCode()} // it has printed its error
	}
	if err != nil {
		return exit{exitNoCluster, fmt.Errorf("the cluster was not started: %w", err)}
	}
	if s.output == "json" {
		fmt.Printf("%s\n", report)
	}
	return nil
}

// presence records the launcher of a persistent cluster in its data directory, so that other commands can find it.
type presence struct {
	child *background.Child // the link to the user's process, which waits in detach; nil in the foreground
	claim *background.Claim // marks this process as the launcher of the data directory; nil without a data directory
	log   *slog.Logger      // writes the launcher's log file; nil in the foreground
}

// open claims the data directory. The launcher calls it when it has locked that directory, before any node starts. In the
// background, open also opens the log, and copies the launcher's notices to it.
func (p *presence) open(ctx context.Context, dir string) (err error) {
	p.claim, err = background.NewClaim(ctx, dir)
	if err != nil || p.child == nil {
		return err
	}

	file, err := p.claim.OpenLog()
	if err != nil {
		return message.Errorf(message.InvalidArgument, "cannot open the log in %s: %v", dir, err)
	}
	p.log = daemon.NewLogger(file, daemon.LogOptions{})
	p.log.Info("starting", "pid", os.Getpid(), "version", version())
	launcherNotices.redirect(func(text string) {
		p.log.Warn(strings.TrimPrefix(text, "dmalloc: "))
		tell("%s", text) // reaches the caller until the cluster is ready
	})
	return nil
}

// close logs how the launcher ended.
func (p *presence) close(err error) {
	switch {
	case p.log == nil:
	case err != nil:
		p.log.Error("stopped", "error", err)
	default:
		p.log.Info("stopped")
	}
}

// publish records the nodes' addresses in the data directory, for `dmalloc shell --data`, and keeps them current until withdraw is
// called. The record also says where the certificates and the token file are.
func (p *presence) publish(c *runningCluster, certs, tokenFile string) (withdraw func()) {
	if p.claim == nil {
		return func() {}
	}

	common := background.Record{
		Cluster:   c.Launcher.Settings().Cluster,
		Certs:     reusablePath(certs),
		TokenFile: reusablePath(tokenFile),
	}
	// The launcher calls this function whenever the nodes' addresses change. It replaces the launcher's previous callback,
	// SetPeers, which gives the addresses to this process's client. So it must call SetPeers too.
	c.Launcher.OnPeers(func(nodes []message.Node) {
		c.Conn.SetPeers(nodes)
		r := common
		for _, n := range nodes {
			if n.Address != "" {
				r.Addresses = append(r.Addresses, n.Address)
			}
		}
		if err := p.claim.Publish(r); err != nil {
			launcherNotices.print(fmt.Sprintf("warning: %v; `dmalloc shell --data` may not find the cluster", err))
		}
	})
	return p.claim.Withdraw
}

// reusablePath returns an absolute path that another process can read later, or "" for a pipe or no path.
func reusablePath(path string) string {
	info, err := os.Stat(path)
	if err != nil {
		return ""
	}
	onDisk := info.IsDir() || info.Mode().IsRegular()
	isDescriptor := strings.HasPrefix(path, "/dev/fd/") || path == "/dev/stdin"
	if !onDisk || isDescriptor {
		return ""
	}

	path, _ = filepath.Abs(path) // "" on failure
	return path
}

// serve lets the caller of --detach return, and logs the cluster's events until ctx ends.
func (p *presence) serve(ctx context.Context, c *runningCluster, f *upFlags) error {
	entry := running.EntryNode(c.Launcher.Directory()) // the node to which clients should connect
	logPath := background.LogPath(f.data)
	if !f.quiet {
		tell("running in the background as process %d; the log is %s", os.Getpid(), logPath)
		tell("to open a shell: %s shell --data %s", programName(), shellWord(f.data))
		tell("to stop the cluster: %s down --data %s", programName(), shellWord(f.data))
	}

	p.log.Info("ready", "cluster", c.Launcher.Settings().Cluster, "address", entry.Address, "http", entry.HTTP)
	report := map[string]any{
		"cmd":     "up",
		"ok":      true,
		"pid":     os.Getpid(),
		"address": entry.Address,
		"http":    entry.HTTP,
		"log":     reusablePath(logPath),
	}
	if err := p.child.Ready(message.JSON(report)); err != nil {
		return exit{exitNoCluster, fmt.Errorf("cannot detach: %w", err)}
	}

	p.logEvents(ctx, c)
	return nil
}

// logEvents copies the cluster's events to the launcher's log, until ctx ends.
func (p *presence) logEvents(ctx context.Context, c *runningCluster) {
	var last uint64 // the number of the last event seen; Chronicle returns the launcher's events after it
	for {
		events, err := c.Launcher.Chronicle(ctx, last, eventsWait)
		if err != nil { // only because ctx has ended
			p.log.Info("stopping", "reason", context.Cause(ctx))
			return
		}

		for _, event := range events {
			last = event.Number
			if event.What == message.ClusterUp || event.What == message.NodeDied {
				continue // serve has logged the start, and the launcher reports a node's death as a notice
			}
			details := []any{"what", event.What}
			if event.Node != nil {
				details = append(details, "node", *event.Node)
			}
			if event.Text != "" {
				details = append(details, "detail", event.Text)
			}
			p.log.Info("event", details...)
		}
	}
}

// shellWord quotes a path for a POSIX shell, if that is needed.
func shellWord(s string) string {
	if !strings.ContainsAny(s, " \t\n\"'\\$`&|;<>()*?[]{}#~!") {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

// applyListen parses --listen HOST[:PORT] into cfg. An empty host, as in :7000, means all interfaces.
func (f *upFlags) applyListen(cfg *launcher.Config) error {
	if f.listen == "" {
		return nil
	}

	host, digits, err := net.SplitHostPort(f.listen)
	hasPort := err == nil
	if !hasPort {
		host = strings.Trim(f.listen, "[]")
	}
	cfg.Listen = host
	if host == "" {
		cfg.Listen = "0.0.0.0"
	}
	if !hasPort {
		return nil
	}

	port, err := strconv.ParseUint(digits, 10, 16)
	if err != nil {
		return usage("invalid --listen %s: expected HOST or HOST:PORT, such as 192.0.2.1:7000", message.Quote(f.listen))
	}
	if f.port != 0 && f.port != int(port) {
		return usage("--listen %s contradicts --port %d; give the port only once", f.listen, f.port)
	}
	cfg.Port = int(port)
	return nil
}
