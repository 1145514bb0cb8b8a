// Package launcher starts and controls the processes of a cluster. It starts nodes from a hostfile, a network topology and a few
// settings. It kills, pauses, revives, adds and removes nodes, injects and heals faults, and cleans up when it exits.
//
// Each host, including the launcher's own, runs one host agent (`dmalloc warden`), which is the parent of that host's nodes. The
// launcher starts remote host agents through a remote shell such as ssh (Config.RemoteShell). hosts.go connects to a host, loses it
// and stops it, and ping.go says how each end notices that the other has failed.
//
//	launcher ──requests──▶ host agent on a ──config, peers──▶ node 0, node 1, …
//	(dmalloc up) ◀─reports──               ◀──events─────────
//	      └── ssh b dmalloc warden ──▶ host agent on b ──▶ node 4, …
//
// All of these exchange JSON lines over pipes. agent_protocol.go defines the lines between the launcher and a host agent, and
// proto.go those that a node reads and writes. A node first receives its configuration. After each change it receives the
// addresses of all nodes and the faults that affect it. It emits the events listening, ready, faulted, flipped, failed and
// ordered (a forwarded client request).
//
// Clients reach the launcher in two ways:
//
//	shell, Go client, curl ──▶ any node ──its pipes (pipe.go)──▶ launcher (requests.go)
//	shell, Go client on the launcher's machine ──port.go───────▶
//
// A request can therefore come from any host, although the launcher listens only on loopback. Anyone who may connect to a node
// may send requests to the launcher. With TLS, that requires one of the heap's certificates.
//
// A node has these states:
//
//	dead ──Revive──▶ starting ──ready──▶ alive ──Pause──▶ paused ──Resume──▶ alive
//	  ▲                 │                  │                 │
//	  └─────────────────┴───Kill, exit─────┴─────────────────┘
//
// # Terms
//
//   - A run is one process of a node. Runs are numbered, so that a late report about an earlier process can be ignored.
//   - An incarnation lasts as long as the node's files do. To wipe a node is to move its files aside, which starts a new one.
//   - "The directory" is the replicated cluster metadata, as opposed to the data directory on disk.
//   - A persistent cluster has a data directory that outlives the launcher, whose own state is stored there in cluster.json. Any
//     other cluster is temporary. A cluster is formed once its first start has completed.
//   - The founders, or original nodes, are those that the cluster was created with. Others are added later.
//   - A member is the launcher's record of one node. A host's root is the directory that contains its nodes' directories.
//   - Peers are the addresses of all nodes, which the launcher sends to each node.
//   - mapd is a daemon beside each node that holds the pages of programs. It is a separate process, so it survives a kill of
//     the node. Operations on a node's "machine" affect both.
//   - A company's owners are its replicas. The chaos monkey injects random faults into a running cluster (monkey.go).
//
// Some names recur in all files. l.state is the contents of cluster.json, and l.store.dir is the data directory, or "" for a
// temporary cluster. l.stopping is a context that ends when Close begins. l.wake must follow each change that l.mu guards, and
// l.await waits for such changes. An agentConn's call sends a request to a host agent and waits, and its send does not wait.
//
// # Invariants
//
//	LAUNCHER1  No process, port or temporary file outlives the launcher, however it dies. When a host agent's input closes, it
//	    kills its nodes, including paused ones, and removes the temporary directory. If the host agent is killed, the kernel
//	    kills the nodes and the launcher removes the directory. A host that has lost its connection is an exception (LAUNCHER10).
//	LAUNCHER2  A data directory is used by one launcher at a time, and by one host agent per host. A new host agent waits for
//	    the nodes of a launcher that was just killed to exit. One whose launcher is silent gives way to a new one.
//	LAUNCHER3  A persistent cluster starts with the fixed settings that it was created with, or not at all. cluster.json is
//	    replaced atomically and synced.
//	LAUNCHER4  A node never starts without the files of its incarnation. The end of an incarnation is saved before its files
//	    are moved aside, and the directory records the next incarnation before that one starts.
//	LAUNCHER5  A host agent signals only processes that it started and has not yet reaped.
//	LAUNCHER6  No command kills the last running node, except for a power failure of all nodes, which restarts them.
//	LAUNCHER7  No node listens on an address that other machines can reach, unless it has certificates or Insecure is set.
//	LAUNCHER8  When a command that injects or heals a fault returns, the change is in effect: every running node has
//	    acknowledged it or has had two seconds to do so, and every thread of a paused process has stopped. A node that starts or
//	    resumes later learns of the change before it does anything else.
//	LAUNCHER9  Injected faults do not damage the data of a persistent cluster, unless it was started with Config.Drills.
//	LAUNCHER10 The end of a connection deletes nothing. A host agent on another machine deletes a temporary cluster's files only
//	    when it is told to (will.go), or when nobody has used them for a week (root.go).
//	CLUSTER10 A new node is admitted only once, even if messages are lost: its key is saved before the directory is asked.
//	CLUSTER11 A node's removal continues even if the caller stops waiting or a process dies. The completed removal is saved
//	    before the node's process is stopped and its files are deleted, so no later start brings the node back.
//	CLUSTER12 A request is executed once, however often and by whichever route it arrives. A client that gets no reply retries
//	    by another route with the same request ID. A node that forwards a request to kill itself gets the reply before it dies.
//	CLUSTER13 Nodes listen on addresses that the other hosts can reach. If hosts cannot reach each other, startup fails with an
//	    error that names them.
//	CLUSTER14 The chaos monkey never costs a company its majority. It checks which nodes are down before each fault. A user's
//	    fault waits, for up to ten seconds, until the monkey has healed its own.
//
// Known gap: if a launcher and its host agent are both killed with SIGKILL, the temporary directory remains for that week.
//
// # Faults
//
// The launcher, not the nodes, stores the active faults (fault.go). It sends each node its faults.View along with the peer
// addresses, when the node starts and after each change. A fault ends when it is healed, when it expires, or when the launcher
// exits, because faults are not saved. The launcher also brings back nodes that were killed or paused for a limited time.
//
// Network faults affect only links between nodes, never the traffic from the launcher or from shells. With a topology, a fault
// applies to links of that topology, and so also to all traffic that is relayed over them, as on a real network. File corruption
// is injected by the host agent (corrupt.go). A running node flips a bit in its own memory when the launcher tells it to (flip.go).
//
// # Membership
//
// When a node is added (membership.go), the directory assigns its ID, and the launcher chooses its host and starts its process.
// When a node is removed, the launcher polls the directory until the node holds no data. The launcher can remove nodes that joined
// by themselves, but cannot kill or revive them. A node that cannot reach the launcher removes nodes and upgrades the data format
// by itself, so the launcher also polls the directory for such changes (follow.go).
//
// # Goroutines and queues
//
// Whoever starts a goroutine waits for it, unless the table says otherwise.
//
//	goroutine          owner        waits for                   ends with
//	write, read        agentConn    the host agent's pipes      the host agent; disconnect waits
//	connect            Launcher     a host agent's start        its hello and its root, or Close, which waits
//	killLater          Launcher     the request queue           the host agent; Close waits
//	handlePipeRequest  Launcher     the request queue           the host agent; Close waits
//	execute            Launcher     a client's request          the request, two minutes, or Close, which waits
//	stopForwarder      Launcher     a node's last 200 ms        the kill or pause, or Close, which waits
//	blackout           Launcher     nodes that lost power       their return, or Close, which waits
//	expire             Launcher     the end of a fault          Close, which waits
//	supervise          Launcher     a node's crash              Close, which waits; only with Config.Restart
//	restart            Launcher     a crashed node              its return, or Close, which waits
//	drain              Launcher     a node being removed        its removal, or Close, which waits
//	follow             Launcher     the next directory poll     Close, which waits
//	run                monkey       the next fault              its time limit, stop, or Close, which waits
//	spawner            hostAgent    processes to start          the host agent, which waits
//	startPinging       hostAgent    the next ping               the host agent, which waits
//	reap               hostAgent    a node's process            the process; the host agent waits
//	run                stdinWriter  a node's input              the process; reap waits
//	read, write        hostAgent    the launcher's pipes        the host agent's process
//
// All queues are bounded:
//
//   - Requests to a host agent: 1024, then the caller blocks.
//   - Reports from a host agent: 1024, then the nodes' output blocks.
//   - Lines to a node: the configuration, the latest peers, and 64 replies. Older ones are dropped.
//   - Client requests: 64 in progress, then Busy. The last 1024 replies are cached.
//
// Next: package node, which runs in the node processes.
package launcher
