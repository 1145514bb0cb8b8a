package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"dmalloc/client"
	"dmalloc/cmd/internal/running"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/lesson"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/plural"
	"dmalloc/internal/core/registers/signed"
	"dmalloc/internal/launcher"
	"dmalloc/message"
)

// announce prints the warnings and the summary of a cluster whose start began at begin. existed is false for a new cluster.
func (c *runningCluster) announce(ctx context.Context, cfg launcher.Config, existed bool, begin time.Time) {
	d := c.Launcher.Directory() // the launcher's own copy, whereas currentDirectory asks the nodes
	warnings := startupWarnings(ctx, c.Heap, d, cfg.Hosts)
	current := running.CurrentDirectory(ctx, c.Heap)
	if cfg.Memory == 0 {
		warnings = withoutSmallMachines(warnings, current)
	}
	for _, text := range warnings {
		cfg.Notice(text)
	}

	// d has only the companies with which the cluster was created. The first company is the directory.
	companies := current.Companies[1:]
	each := ""
	if len(companies) > 1 {
		each = " each"
	}
	scheme := "http"
	if c.opts.Certs != nil {
		scheme = "https"
	}
	http := fmt.Sprintf("HTTP at %s://%s%s; ", scheme, running.EntryNode(d).HTTP, onlyOnItsHost(running.EntryNode(d)))
	// up sets DefaultPorts if it is interactive, and Restart with --detach. An interactive shell's banner shows the URL instead.
	if interactive := cfg.DefaultPorts && !cfg.Restart; interactive {
		http = ""
	}
	tell("%s, %s of %s with %s%s, up in %.1f s; %s%s",
		plural.Count(len(d.Present()), "node"),
		plural.Count(len(companies), "company"),
		describeCapacities(companies),
		plural.Count(len(companies[0].Owners), "owner"), each,
		time.Since(begin).Seconds(), http, describeStorage(cfg, existed))

	if s := d.Settings; s.Learn {
		heartbeat := time.Duration(s.Heartbeat*s.Tick) * time.Millisecond
		tell("--learn: the leader sends a heartbeat every %v, and followers time out after %v to %v",
			heartbeat, s.ElectionTimeout(), 2*s.ElectionTimeout())
		if s.Nodes == lesson.Nodes {
			tell("type `lesson 1` to start the guided lessons on Raft; `lesson` lists them")
		} else {
			tell("for the guided lessons on Raft, start a cluster of %d nodes with --learn", lesson.Nodes)
		}
	}

	replicas := running.CurrentDirectory(ctx, c.Heap).Registers.Replicas
	if cfg.RegisterReplicas != 0 && replicas < launcher.DefaultRegisters { // the user has asked for fewer than 3
		tell("%s", fewReplicas(replicas))
	} else if d.Settings.Signed {
		tell("registers are signed: each has %d replicas, of which %d may be Byzantine or down", replicas, signed.MaxFaulty(replicas))
	}
}

// fewReplicas returns the warning for registers with only one or two replicas.
func fewReplicas(r int) string {
	if r == 1 {
		return "each register has 1 replica: it is unavailable while its node is down, and is lost if that node's disk fails"
	}
	return "each register has 2 replicas: it is unavailable while either node is down; use 3 replicas to tolerate one failure"
}

// describeStorage describes where the data is stored. It points out a new cluster, in case the user misspelled an existing directory.
func describeStorage(cfg launcher.Config, existed bool) string {
	switch {
	case cfg.Data == "":
		return "data is deleted on exit (use --data DIR to keep it)"
	case existed:
		return "data is stored in " + cfg.Data
	}
	return "data is stored in " + cfg.Data + " (new cluster)"
}

// describeCapacities returns the capacity of the companies, or its range if they differ.
func describeCapacities(companies []message.Company) string {
	least := companies[0].Capacity
	most := companies[0].Capacity
	for _, c := range companies {
		least = min(least, c.Capacity)
		most = max(most, c.Capacity)
	}
	if least == most {
		return message.RoughSize(most)
	}
	return message.RoughSize(least) + " to " + message.RoughSize(most)
}

// startupWarnings returns the warnings to print before a cluster is reported as up: the problems that `status` finds, and unused hosts.
func startupWarnings(
	ctx context.Context,
	heap *client.Heap,
	d *message.Directory,
	hosts []launcher.Host,
) (all []string) {
	if r, err := heap.Status(ctx); err == nil {
		// The verdict is worth a warning only if some node does not answer.
		if r.State != health.Healthy && r.Cluster.Answering < r.Cluster.Nodes {
			all = append(all, r.Verdict)
		}
		all = append(all, r.Warnings...)
	}
	if text := hostLossWarning(d, hosts); text != "" {
		all = append(all, text)
	}
	return all
}

// withoutSmallMachines removes the warnings that a machine's RAM cannot hold the nodes' --memory. They are for a user who has not
// asked for any: few machines hold the default cluster's, and the summary has the real capacity. A cgroup's limit is less obvious.
func withoutSmallMachines(warnings []string, d *message.Directory) []string {
	for id, a := range ring.Allowances(d) {
		if a.Shortage != nil && !a.Shortage.Limit.Cgroup {
			warning := health.ShortageWarning(message.NodeID(id), a.Shortage)
			warnings = slices.DeleteFunc(warnings, func(text string) bool { return text == warning })
		}
	}
	return warnings
}

// hostLossWarning returns a warning if the hostfile lists several hosts, but the first one took all nodes, so that losing it would
// lose every replica. `status` cannot give this warning, because it does not see the hostfile.
func hostLossWarning(d *message.Directory, hosts []launcher.Host) string {
	machine := func(host string) string {
		if (launcher.Host{Name: host}).Local() {
			return "this machine"
		}
		return "host " + host
	}

	nodes := d.Present()
	first := machine(nodes[0].Host)
	othersListed := slices.ContainsFunc(hosts, func(h launcher.Host) bool {
		return machine(h.Name) != machine(hosts[0].Name)
	})
	othersUsed := slices.ContainsFunc(nodes, func(n message.Node) bool { return machine(n.Host) != first })
	if !othersListed || othersUsed || ring.CompanyFactor(d) < 2 { // with one replica per company, there is nothing to spread
		return ""
	}
	return fmt.Sprintf("all replicas are on %s, because it has enough slots for every node; reduce its slots in the hostfile, or start more nodes with -n", first)
}

// pageAddress returns the URL of the web page for a browser on this machine, with a hint if the browser needs a certificate.
func pageAddress(http string, cfg launcher.Config) string {
	if host, port, err := net.SplitHostPort(http); err == nil {
		ip := net.ParseIP(host)
		allInterfaces := host == "" || (ip != nil && ip.IsUnspecified())
		if allInterfaces {
			http = net.JoinHostPort("localhost", port)
		}
	}
	if cfg.Certs == "" {
		return "http://" + http + "/"
	}
	return "https://" + http + "/ (the browser needs a certificate: run `dmalloc certs " + cfg.Certs + " --browser`)"
}

// onlyOnItsHost returns a remark if a node's HTTP address is the loopback address of another machine, and otherwise "".
func onlyOnItsHost(n message.Node) string {
	if (launcher.Host{Name: n.Host}).Local() || launcher.Loopback(n.HTTP) != nil {
		return ""
	}
	return " (only on host " + n.Host + "; --http 0.0.0.0:8000 opens it to other machines)"
}

// programName returns the command name or path that runs this program in the user's shell.
func programName() string {
	const name = "dmalloc"
	executable, err := os.Executable()
	if err != nil {
		return name
	}
	if found, err := exec.LookPath(name); err == nil && sameFile(found, executable) {
		return name
	}
	return executable
}

// shellCommandLine returns the command line that opens a second shell on a cluster. dir has the certificates, or is "".
func shellCommandLine(address, dir string) string {
	line := programName() + " shell --connect " + address
	if dir != "" {
		if absolute, err := filepath.Abs(dir); err == nil { // the other shell may be in another directory
			dir = absolute
		}
		line += " --certs " + dir
	}
	return line
}

func sameFile(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}
