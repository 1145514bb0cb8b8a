package main

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"strings"

	"github.com/spf13/cobra"

	"dmalloc/client"
	"dmalloc/internal/lab/drill"
	"dmalloc/internal/lab/supervisor"
	"dmalloc/internal/server/web"
	"dmalloc/internal/sys/localhost"
	"dmalloc/message"
	"dmalloc/repl"
)

// drillSetup returns what the shell's drill command needs from this process: how to reach the nodes over HTTP, and how to start the
// user's program, if there is one.
func (f *sessionFlags) drillSetup(heap *client.Heap) repl.DrillSetup {
	access := &drill.HTTPAccess{}
	scheme := "http"
	if f.opts.Certs != nil {
		access.TLS = f.opts.Certs.Client()
		scheme = "https"
	}
	if f.tokenFile != "" {
		// The drill needs a token with full access. Without one, it reports that it could not use HTTP.
		access.Token, _ = web.UnscopedToken(f.tokenFile)
	}
	// The drill counts its HTTP requests by route. Only the routes that can change data are listed.
	for _, op := range web.Operations() {
		if op.Method != http.MethodGet {
			access.Routes = append(access.Routes, op.Method+" "+op.Path)
		}
	}
	access.Nodes = func(ctx context.Context) ([]drill.HTTPNode, error) {
		nodes, err := heap.Nodes(ctx)
		return httpNodes(nodes, scheme), err
	}

	setup := repl.DrillSetup{HTTP: access}
	if len(f.drillCommand) > 0 {
		setup.Command = func(ctx context.Context) (drill.UserProcess, error) {
			nodes, err := heap.Nodes(ctx)
			if err != nil {
				return nil, err
			}
			env := append(os.Environ(), clusterVariables(nodes, scheme)...)
			p, err := supervisor.Start(f.drillCommand, env, os.Stderr)
			if err != nil {
				return nil, message.Errorf(message.InvalidArgument, "cannot start the command: %v", err)
			}
			return p, nil
		}
	}
	return setup
}

// httpNodes lists the nodes whose HTTP address is valid on this machine. A node on another host that listens on its own loopback
// is left out: here that address would belong to some other program.
func httpNodes(nodes []client.Node, scheme string) (out []drill.HTTPNode) {
	for _, n := range nodes {
		host, port, err := net.SplitHostPort(n.HTTP)
		if err != nil {
			continue
		}

		nodeHost, _, _ := net.SplitHostPort(n.Address)
		ip, _ := netip.ParseAddr(host)
		loopback := ip.IsLoopback() || host == "localhost"
		switch {
		case host == "" || ip.IsUnspecified(): // it listens on all interfaces, so the host of its message address works
			host = nodeHost
		case loopback && !isThisMachine(nodeHost):
			continue
		}
		out = append(out, drill.HTTPNode{ID: n.ID, URL: scheme + "://" + net.JoinHostPort(host, port)})
	}
	return out
}

// isThisMachine reports whether a host name or an IP address belongs to this machine.
func isThisMachine(host string) bool {
	if ip, err := netip.ParseAddr(host); err == nil {
		return localhost.Address(ip)
	}
	return localhost.Name(host)
}

// clusterVariables tell the user's program where the cluster is.
func clusterVariables(nodes []client.Node, scheme string) []string {
	var addresses, urls []string
	for _, n := range nodes {
		addresses = append(addresses, n.Address)
	}
	for _, n := range httpNodes(nodes, scheme) {
		urls = append(urls, n.URL)
	}
	return []string{
		"DMALLOC_CONNECT=" + addresses[0],
		"DMALLOC_NODES=" + strings.Join(addresses, ","),
		"DMALLOC_HTTP=" + strings.Join(urls, ","),
	}
}

// splitAtDash separates a command's own arguments from those after --.
func splitAtDash(cmd *cobra.Command, args []string) (before, after []string) {
	if at := cmd.ArgsLenAtDash(); at >= 0 {
		return args[:at], args[at:]
	}
	return args, nil
}

// suggestDash adds a hint to an error about a drill's arguments, which may be a command that lacks the -- before it.
func suggestDash(cmd *cobra.Command, args []string, err error) error {
	if err == nil || cmd.ArgsLenAtDash() >= 0 {
		return err
	}
	return fmt.Errorf("%v. To run a command during the drill, put -- before it: dmalloc drill [flags] -- %s",
		err, strings.Join(args, " "))
}

// checkProgram refuses a program that cannot be found, before a cluster is started for it.
func checkProgram(argv []string) error {
	if len(argv) == 0 {
		return usage("-- must be followed by the command to run during the drill")
	}
	if _, err := exec.LookPath(argv[0]); err != nil {
		return exit{exitUsage, fmt.Errorf("cannot start the command: %w", err)}
	}
	return nil
}

// superviseCommand is the hidden command that supervisor.Start runs, with the user's program as its arguments.
func superviseCommand() *cobra.Command {
	return &cobra.Command{
		Use:    supervisor.Verb,
		Short:  "run a program and clean up its processes (started by drill)",
		Hidden: true,
		Args:   cobra.MinimumNArgs(1),
		RunE:   func(_ *cobra.Command, args []string) error { return supervisor.Serve(args) },
	}
}
