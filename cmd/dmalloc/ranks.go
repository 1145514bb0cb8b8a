package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"dmalloc/client"
	"dmalloc/cmd/internal/flags"
	"dmalloc/internal/launcher/ranks"
	"dmalloc/internal/preload/ctlsock"
	"dmalloc/internal/sys/platform"
	"dmalloc/message"
)

// `dmalloc run -n` starts a supervisor for each rank, on the host of the rank's node. A supervisor is this program again, run with
// superviseFlag. runRanks is the side of the user's process, and superviseRank the side of a supervisor.

// superviseFlag is the hidden flag of `dmalloc run` that makes it the supervisor of one rank.
const superviseFlag = "supervise-rank"

// runRanks implements `dmalloc run -n`.
func (f runFlags) runRanks(ctx context.Context, args []string) error {
	switch {
	case f.ranks < 1 || f.ranks > ranks.MaxRanks:
		return usage("invalid -n %d: a job has 1 to %d ranks", f.ranks, ranks.MaxRanks)
	case len(strings.Fields(f.agent)) == 0:
		return usage("--agent is empty; specify a remote shell, such as ssh")
	case !platform.Native: // not Linux
		return exit{exitNoCluster, ctlsock.ErrPlatform}
	}
	id, nodes, err := f.liveNodes(ctx)
	if err != nil {
		return err
	}

	failure := ranks.Run(ctx, ranks.Job{
		Spec: ranks.Spec{
			Args:    args,
			Cluster: id,
			Keep:    uint64(f.keep),
			Shm:     f.shm,
			Threads: f.threads,
		},
		Ranks:          f.ranks,
		Nodes:          nodes,
		Chosen:         len(f.nodes) > 0, // the user has listed the nodes with --node
		SupervisorArgs: []string{"run", "--" + superviseFlag},
		RemoteShell:    f.agent,
		RemoteBinary:   f.binary,
	})
	switch {
	case failure == nil:
		return nil
	case failure.Text == "":
		return exit{status: failure.Status}
	}
	return exit{failure.Status, errors.New(failure.Text)}
}

// liveNodes returns the cluster's ID and the nodes that can take a rank.
func (f runFlags) liveNodes(ctx context.Context) (id string, nodes []client.Node, err error) {
	address := f.connect
	if address == "" {
		address, err = localCluster(ctx)
		if err != nil {
			return "", nil, exit{exitNoCluster, err}
		}
	}
	c, _, _, err := attach(ctx, address, f.certs, attachTimeout)
	if err != nil {
		return "", nil, err
	}
	defer c.Close()

	ctx, cancel := context.WithTimeout(ctx, attachTimeout)
	defer cancel()
	d, err := c.Directory(ctx)
	if err == nil {
		nodes, err = c.Nodes(ctx)
	}
	if err != nil {
		return "", nil, exit{exitNoCluster, fmt.Errorf("list the cluster's nodes: %w", err)}
	}

	// Leave out nodes that are being drained, and those that most other nodes' failure detectors consider dead.
	nodes = slices.DeleteFunc(nodes, func(n client.Node) bool {
		return n.State != "alive" || n.Leaving || n.Detector == "dead"
	})
	if len(nodes) == 0 {
		return "", nil, exit{exitNoCluster, errors.New("no node is alive to run a rank; run `dmalloc status` to see why")}
	}
	nodes, err = f.chosen(nodes)
	return d.Settings.Cluster, nodes, err
}

// chosen returns the nodes that --node lists, in its order, or all.
func (f runFlags) chosen(live []client.Node) (nodes []client.Node, err error) {
	if len(f.nodes) == 0 {
		return live, nil
	}
	for _, id := range f.nodes {
		i := slices.IndexFunc(live, func(n client.Node) bool { return int(n.ID) == id })
		if i < 0 {
			return nil, exit{exitNoCluster, fmt.Errorf("--node lists node %d, which is not alive; run `nodes` in the shell to list the nodes", id)}
		}
		nodes = append(nodes, live[i])
	}
	return nodes, nil
}

// localCluster returns the addresses of a few nodes of the only cluster on this machine. It asks the mapd of a local node for them.
func localCluster(ctx context.Context) (string, error) {
	socket, err := ctlsock.Find("", message.NoNode) // the control socket of any node, of any cluster
	if err != nil {
		return "", err
	}

	ctx, cancel := context.WithTimeout(ctx, attachTimeout)
	defer cancel()
	const startMapd, noPage = true, 0 // start mapd if it is not running, and ask about no particular page
	r, err := ctlsock.Report(ctx, socket, startMapd, noPage)
	return strings.Join(r.Nodes, ","), err
}

// superviseRank runs the supervisor of one rank.
func superviseRank(ctx context.Context) error {
	err := ranks.Supervise(ctx, resolveRank)
	if err != nil {
		return exit{exitFailed, err}
	}
	return nil
}

// resolveRank runs in a rank's supervisor. It finds the rank's program and builds its environment, exactly as `dmalloc run --node`
// would.
func resolveRank(ctx context.Context, s ranks.Spec) (ranks.Program, *ranks.Failure) {
	// With --threads, only rank 0 runs the user's program. The others start a shell as a placeholder, which the preloaded library
	// replaces with the program of rank 0. The script runs only if the library was not loaded, and then reports that.
	if s.Threads && s.Rank > 0 {
		const script = ": runs the threads of rank %d; echo 'dmalloc: /bin/sh did not load the library for --threads' >&2; exit 126"
		s.Args = append([]string{"/bin/sh", "-c", fmt.Sprintf(script, s.Rank)}, s.Args...) // the original arguments remain for ps to show
	}

	f := runFlags{
		cluster: s.Cluster,
		node:    int(reachableNode(s)),
		keep:    flags.Size(s.Keep),
		shm:     s.Shm,
		threads: s.Threads,
	}
	p, err := f.resolve(ctx, s.Args)
	if code := message.CodeOf(err); code == message.NoSuchNode || code == message.Unavailable {
		err = fmt.Errorf("%w; or list the nodes for the ranks with --node", err)
	}
	if err == nil {
		return p, nil
	}

	status := exitFailed
	if e, ok := errors.AsType[exit](err); ok {
		status = e.status
	}
	return p, &ranks.Failure{Status: status, Text: err.Error()}
}

// reachableNode returns the node that will serve a rank. That is normally s.Node. But this user may have no access to that node's
// control socket, as when the node runs as the packaged service. The rank then takes another node on the same host.
func reachableNode(s ranks.Spec) message.NodeID {
	// s.Others has all nodes on this host, including s.Node, or none if the user chose the nodes. Keep the reachable ones.
	others := slices.DeleteFunc(s.Others, func(n message.NodeID) bool {
		_, err := ctlsock.Find(s.Cluster, n)
		return err != nil
	})
	if len(others) == 0 || slices.Contains(others, s.Node) {
		return s.Node
	}
	return others[s.Rank%len(others)]
}
