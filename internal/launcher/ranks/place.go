package ranks

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"

	"golang.org/x/sys/unix"

	"dmalloc/client"
	"dmalloc/internal/launcher"
	"dmalloc/internal/preload/ctlsock"
)

// firstStreamCopy is the lowest descriptor for a copy of a standard stream. Those below it may be the user's.
const firstStreamCopy = 200

// place assigns each rank to a node, and prepares the command and the first frame for its supervisor. It starts no process.
func (c *coordinator) place(ctx context.Context, job Job) (err error) {
	nodes := job.Nodes
	if job.Spec.Threads {
		// Rank 0 must run on this machine (RANKS5), so rotate a local node to the front.
		local := slices.IndexFunc(nodes, func(n client.Node) bool { return remoteHost(n) == "" })
		if local < 0 {
			return errors.New("--threads needs a node on this machine, where the program's files are; start one with `dmalloc node --join HOST:PORT`, or include it in --node")
		}
		nodes = slices.Concat(nodes[local:], nodes[:local])
	}

	for i := range job.Ranks {
		node := nodes[i%len(nodes)]
		r := &rank{
			link:   newLink(ctx),
			number: i,
			node:   node.ID,
			host:   remoteHost(node),
			turn:   make(chan struct{}),
		}

		spec := job.Spec
		spec.Node = node.ID
		spec.Rank = i
		spec.Ranks = job.Ranks
		spec.Remote = r.host != ""
		for _, other := range nodes { // the fallback nodes on the same host, unless the user chose the nodes
			if !job.Chosen && remoteHost(other) == r.host {
				spec.Others = append(spec.Others, other.ID)
			}
		}

		r.cmd, err = job.command(r.host)
		// A remote rank of an ordinary job runs in the launcher's working directory. Rank 0 of a threaded program gets the
		// launcher's streams (RANKS5).
		if err == nil && spec.Remote && !spec.Threads {
			spec.Dir, err = os.Getwd()
		}
		if err == nil && spec.Threads && i == 0 {
			spec.Streams, err = copyStreams()
		}
		if err != nil {
			return fmt.Errorf("cannot start %s: %w", r, err)
		}

		r.send(frame{Kind: prepare, Spec: &spec}) // the frame waits in the link's queue until the supervisor runs
		r.first = len(c.waiting[r.host]) == 0
		c.ranks = append(c.ranks, r)
		c.waiting[r.host] = append(c.waiting[r.host], r)
	}
	return nil
}

// command returns the command that starts a supervisor on a host. An empty host means this machine.
func (job Job) command(host string) (*exec.Cmd, error) {
	if host == "" { // this executable again
		return ctlsock.Self(job.SupervisorArgs...), nil
	}
	words, err := launcher.RemoteCommand(job.RemoteShell, host, job.RemoteBinary)
	if err != nil {
		return nil, err
	}
	args := append(words[1:], job.SupervisorArgs...)
	return exec.Command(words[0], args...), nil
}

// copyStreams copies the launcher's standard streams to descriptors that its children inherit.
func copyStreams() (copies []int, err error) {
	for stream := range streams {
		fd, err := unix.FcntlInt(uintptr(stream), unix.F_DUPFD, firstStreamCopy)
		if err != nil {
			return nil, fmt.Errorf("copy a standard stream: %w; raise ulimit -n", err)
		}
		copies = append(copies, fd)
	}
	return copies, nil
}

// remoteHost returns the name under which the remote shell reaches a node, or "" if the node is on this host.
func remoteHost(n client.Node) string {
	address, _, _ := net.SplitHostPort(n.Address) // the directory holds valid addresses
	switch {                                      // Local reports whether a name or an address is this machine
	case launcher.Host{Name: address}.Local():
		return ""
	case launcher.Host{Name: n.Host}.Local(): // the node calls its host "localhost", but runs elsewhere, so the name is useless
		return address
	}
	return n.Host
}
