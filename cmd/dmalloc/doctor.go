package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"dmalloc/certs"
	"dmalloc/cmd/internal/flags"
	"dmalloc/cmd/internal/running"
	"dmalloc/internal/lab/doctor"
	"dmalloc/internal/launcher"
	"dmalloc/internal/server/snapshots"
	"dmalloc/message"
	"dmalloc/repl"
)

const (
	maxParallelHosts = 8                // hosts tested concurrently
	inspectTimeout   = 10 * time.Second // for reading the snapshots in the data directory
	// anyPort is checked if the user names no port. Any port will do, because `up` finds free ones itself.
	anyPort = "127.0.0.1:0"
)

// doctorFlags select what to check.
type doctorFlags struct {
	certs    string
	nodes    int
	data     string
	hostfile string
	agent    string
	binary   string
	connect  string
	port     int
	http     string
	memory   flags.Size
	output   string
}

// doctorCommand checks the prerequisites of a cluster.
func doctorCommand() *cobra.Command {
	var f doctorFlags
	cmd := &cobra.Command{
		Use:   "doctor [--data DIR] [--hostfile FILE] [--connect HOST:PORT]",
		Short: "check ports, disk, clock, limits, versions, certificates and hosts",
		Long: `Check whether this machine can run a cluster. With --connect, also check a running cluster. Each check prints
one of three results:

  PASS  no problem was found
  WARN  the cluster may be slow, or an optional tool is missing
  FAIL  the cluster will not start, or cannot meet its guarantees

Without -n, the number of nodes on this machine comes from --data, --hostfile or --connect, if one is given.
The checks leave no files behind. The exit status is 1 if any check fails.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			facts, err := f.facts(cmd.Context(), cmd.Flags().Changed("nodes"))
			if err != nil {
				return err
			}
			findings := doctor.Judge(facts)
			if err := printFindings(findings, f.output); err != nil {
				return exit{exitFailed, err}
			}
			if doctor.Worst(findings) == doctor.Fail {
				return exit{status: exitFailed}
			}
			return nil
		},
	}

	fl := cmd.Flags()
	fl.IntVarP(&f.nodes, "nodes", "n", launcher.DefaultNodes, "number of nodes that will run on this machine")
	flags.PathVar(fl, &f.data, "data", "", "data directory to check (default: $DMALLOC_DATA)")
	flags.PathVar(fl, &f.hostfile, "hostfile", "", "check that dmalloc can be started on the hosts in this file")
	fl.StringVar(&f.agent, "agent", launcher.DefaultRemoteShell, "remote shell used to reach other hosts, run as AGENT HOST COMMAND…")
	fl.StringVar(&f.binary, "remote-binary", "", remoteBinaryUsage)
	flags.PathVar(fl, &f.certs, "certs", "", certsUsage)
	fl.StringVar(&f.connect, "connect", "", "also check the running cluster that has a node at this HOST:PORT (default: $DMALLOC_CONNECT)")
	fl.IntVar(&f.port, "port", 0, "message port of node 0; node i listens on PORT+i")
	fl.StringVar(&f.http, "http", "", "HTTP address of node 0, as HOST:PORT; node i listens on PORT+i")
	fl.Var(&f.memory, "memory", "heap memory that each node will contribute (default: $DMALLOC_MEMORY, or 1GiB)")
	fl.StringVarP(&f.output, "output", "o", "table", "output format: table or json")
	return cmd
}

// facts takes the requested measurements. nodesGiven says that -n was set; otherwise the number of nodes is derived from the other
// flags. It returns an error only for invalid flags.
func (f *doctorFlags) facts(ctx context.Context, nodesGiven bool) (facts doctor.Facts, err error) {
	switch {
	case f.output != "table" && f.output != "json":
		return facts, usage("invalid -o %s: expected table or json", f.output)
	case f.nodes < 1 || f.nodes > message.MaxNodes:
		return facts, usage("invalid -n %d: a cluster has 1 to %d nodes", f.nodes, message.MaxNodes)
	case f.port < 0 || f.port > 65535:
		return facts, usage("invalid --port %d: expected 1 to 65535", f.port)
	case len(strings.Fields(f.agent)) == 0:
		return facts, usage("--agent is empty; specify a remote shell, such as ssh")
	}

	f.data = cmp.Or(f.data, strings.TrimSpace(os.Getenv(variableOf("data")))) // where `dmalloc node` would store its files
	if text := strings.TrimSpace(os.Getenv(variableOf("memory"))); text != "" && f.memory == 0 {
		if err := f.memory.Set(text); err != nil {
			return facts, usage("invalid $%s: %v", variableOf("memory"), err)
		}
	}

	// Without -n, the number of nodes on this machine comes from the cluster in --data, or else from --hostfile, or else from
	// the cluster at --connect.
	if f.hostfile != "" {
		all, err := launcher.ReadHostfile(f.hostfile)
		if err != nil {
			facts.HostErr = err.Error()
		}
		if !nodesGiven && err == nil {
			f.nodes = min(max(slotsHere(all), 1), f.nodes) // as `up` does: one node per slot, up to the default number
		}
		facts.Hosts = checkHosts(ctx, launcher.Config{RemoteShell: f.agent, RemoteBinary: f.binary}, all)
	}

	facts.Nodes = f.nodes
	facts.Memory = uint64(f.memory)
	if f.connect != "" {
		facts.Cluster = askCluster(ctx, f.connect, f.certs)
		if !nodesGiven && f.hostfile == "" {
			facts.Nodes = max(facts.Cluster.NodesHere, 1)
		}
	}
	stored, found, err := launcher.StoredSettings(f.data)
	hasCluster := f.data != "" && err == nil && found
	if hasCluster && !nodesGiven {
		facts.Nodes = stored.Nodes
	}

	facts.Ports = f.ports(facts.Nodes)
	// The clock's drift has to be measured over some time, so the disk is measured meanwhile.
	facts.Clock = doctor.MeasureClock(func() { facts.Disk = doctor.MeasureDisk(f.data) })
	facts.SnapshotStores = inspectSnapshotStores(ctx, f.data)
	facts.Limits = doctor.MeasureLimits()
	facts.Paging = doctor.MeasurePaging()
	facts.Tools = doctor.MeasureTools(ctx)
	if f.certs != "" {
		facts.Certificates = doctor.MeasureCertificates(f.certs)
	}
	return facts, nil
}

// inspectSnapshotStores inspects the snapshot stores in a data directory.
func inspectSnapshotStores(ctx context.Context, dir string) (all []doctor.SnapshotStore) {
	if dir == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	for _, store := range snapshots.Inspect(ctx, dir) {
		all = append(all, doctor.SnapshotStore(store))
	}
	return all
}

// ports checks whether the ports for this many nodes are free.
func (f *doctorFlags) ports(nodes int) (all []doctor.Port) {
	if f.port > 0 {
		all = append(all, doctor.MeasurePorts(fmt.Sprintf("127.0.0.1:%d", f.port), nodes)...)
	}
	if f.http != "" {
		all = append(all, doctor.MeasurePorts(f.http, nodes)...)
	}
	if len(all) == 0 {
		all = doctor.MeasurePorts(anyPort, 1)
	}
	return all
}

// slotsHere returns how many nodes a hostfile allows on this machine. A hostfile's slot is room for one node.
func slotsHere(hosts []launcher.Host) (slots int) {
	for _, h := range hosts {
		if h.Local() {
			slots += h.Slots
		}
	}
	return slots
}

// checkHosts tests each remote host by starting a host agent there, as `up` does.
func checkHosts(ctx context.Context, cfg launcher.Config, hosts []launcher.Host) []doctor.Host {
	out := make([]doctor.Host, len(hosts))
	slots := make(chan struct{}, maxParallelHosts) // a semaphore, unrelated to the slots of a hostfile
	var tasks sync.WaitGroup
	for i, h := range hosts {
		out[i].Name = h.Name
		if h.Local() {
			continue
		}
		tasks.Go(func() {
			slots <- struct{}{}
			defer func() { <-slots }()
			if err := launcher.TryHost(ctx, cfg, h.Name); err != nil {
				out[i].Err = err.Error()
			}
		})
	}
	tasks.Wait()
	return out
}

// askCluster queries the status of a running cluster. dir has the certificates, if any are needed. A failure is one of the
// doctor's findings, so it is recorded in the result.
func askCluster(ctx context.Context, address, dir string) *doctor.Cluster {
	connecting, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()

	out := &doctor.Cluster{
		Own:      version(), // of this program, to compare with those of the nodes
		Versions: map[message.NodeID]string{},
		Clocks:   map[message.NodeID]doctor.Offset{},
	}
	opts, err := clientOptions(dir, certs.Client)
	if err != nil {
		out.Err = err.Error()
		out.Denied = true // the failure concerns credentials
		return out
	}
	c, err := connect(connecting, address, opts)
	if err != nil {
		out.Err = err.Error()
		out.Denied = message.CodeOf(err) == message.Forbidden
		return out
	}
	defer c.Close()

	report, err := c.Status(ctx)
	if err != nil {
		out.Err = err.Error()
		return out
	}

	// Count the nodes on this machine, and copy what the doctor judges from the report.
	for _, n := range running.CurrentDirectory(ctx, c.Heap).Present() {
		host, _, err := net.SplitHostPort(n.Address)
		if err == nil && (launcher.Host{Name: host}).Local() {
			out.NodesHere++
		}
	}
	out.Verdict = report.Verdict
	out.State = string(report.State)
	out.Certificates = report.Certificates
	for _, n := range report.Nodes {
		if n.Answers {
			out.Versions[n.ID] = n.Version
		}
		if n.Clock != nil { // how far the node's clock is ahead, and the error of that measurement
			out.Clocks[n.ID] = doctor.Offset{
				Ahead:  time.Duration(n.Clock.AheadMS) * time.Millisecond,
				Within: time.Duration(n.Clock.WithinMS) * time.Millisecond,
			}
		}
		if n.DiskFree > 0 && n.DiskFree < doctor.LittleDisk {
			warning := fmt.Sprintf("node %s has only %s of free disk space", n.ID, message.RoughSize(n.DiskFree))
			out.Warnings = append(out.Warnings, warning)
		}
	}
	return out
}

// printFindings prints one line per finding, followed by its advice (Do) if it has any. For JSON it prints a single object.
func printFindings(all []doctor.Finding, output string) error {
	worst := doctor.Worst(all)
	if output == "json" {
		return json.NewEncoder(os.Stdout).Encode(struct {
			Cmd      string           `json:"cmd"`
			OK       bool             `json:"ok"`
			Verdict  doctor.Level     `json:"verdict"`
			Findings []doctor.Finding `json:"findings"`
		}{"doctor", worst != doctor.Fail, worst, all})
	}
	for _, x := range all {
		fmt.Printf("%-4s  %-10s %s\n", x.Level, x.Check, repl.Escape(x.Says)) // it may quote a remote shell
		if x.Do != "" {
			fmt.Printf("%17s%s\n", "", x.Do)
		}
	}
	return nil
}
