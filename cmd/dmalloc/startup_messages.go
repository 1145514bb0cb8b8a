package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"dmalloc/client"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/launcher"
	"dmalloc/message"
)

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
