// Package member is the failure detector: it reports which nodes are alive, suspect or dead, and since when. It uses the SWIM
// protocol (Das, Gupta and Motivala, 2002) as implemented by hashicorp/memberlist. Packets travel over a Transport instead of
// sockets, so faults injected into links also affect the failure detector.
//
//	SetNodes ──▶ known ─────────────────┐            State, View ◀── table (a copy, swapped when it changes)
//	(directory)    │ not alive          │ accepted nodes                ▲                │
//	               ▼                    ▼                               │                ▼
//	           rejoinLoop ─ Join ─▶ memberlist ── its own table ──▶ watcher           Changed
//	                                 │  ▲  ▲
//	                        packets  │  │  │ streams: one request, one response
//	                                 ▼  │  │
//	               Transport.Send ◀─ network ◀─ validation ◀─ Receive
//
// In each interval, a node probes one other node, in shuffled order. If the probe times out, it asks other nodes to probe the
// target (an indirect probe), so a slow or cut link between two nodes makes neither of them suspect. If that also fails, the
// target becomes suspect. The suspicion is gossiped, and the target can refute it with a higher incarnation number. Otherwise it
// is declared dead.
//
//	        direct and indirect probes time out           not refuted in time
//	alive ───────────────────────────────────▶ suspect ─────────────────────▶ dead
//	  ▲◀──────────── refuted ──────────────────────┘                             │
//	  └────────────── rejoined by the first node to contact it  ◀────────────────┘
//
// # Invariants
//
//	MEMBER1  The detector only influences which node is tried first. Correctness never depends on it: a dead node still counts
//	    toward every quorum, and a node reported alive may be gone.
//	MEMBER2  Names and addresses are derived from the node ID ("n7", 10.0.0.7). A node sends to, receives from and tracks only
//	    the nodes in the directory (SetNodes).
//	MEMBER3  Input from a peer is validated completely (validate.go) before memberlist sees it. Lengths are not trusted.
//	    Messages that memberlist would not send, or that would make it panic, are rejected.
//	MEMBER4  Receive and Transport.Send never block. Every queue and table is bounded (limits.go). Excess packets are dropped, as
//	    a network would drop them, and counted.
//	MEMBER5  A node that returns is found automatically. Every node keeps trying to join the nodes that it does not consider
//	    alive, one at a time, and a node that detects its own stall resynchronizes with its peers.
//	MEMBER6  Status.Since is the local time at which this node observed the state change. Clocks of different nodes are never
//	    compared.
//
// # Wire format
//
//	byte  version, 1
//	byte  kind: packet, request, response
//	u32   checksum of the cluster's name; all integers are little-endian
//	…     packet: memberlist's packet
//	      request, response: u64 stream, u16 part, u16 parts, then this part of the message
//
// memberlist exchanges its whole table over a stream on which each side writes once. This package implements only that case: one
// request and one response, each split into parts. Parts may arrive in any order. A lost part is not retransmitted; the exchange
// times out, and the next one follows soon. Compression, encryption and pings over streams are disabled, because the Transport is
// responsible for TLS, and a second ping over the same link adds no information.
//
// # Goroutines
//
//	run         starts memberlist at a multiple of coalesce.Beat, and shuts it down
//	watch       the watcher: reads memberlist's table, calls Changed, and advertises the load
//	rejoinLoop  joins nodes that are not alive; Close aborts an exchange in progress
//
// Close stops these and waits for them. Four of memberlist's own goroutines exit immediately. Its last probe may outlive Close
// by one scaled probe interval, but sends nothing.
//
// The package works around four properties of memberlist:
//   - Members never sets Node.State. To see suspects, the watcher requests the table over a stream to its own node.
//   - A send that fails with anything but a socket error aborts the probe without suspecting the target. The network therefore
//     returns an error only while the cluster starts, and for a far node (Config.Far).
//   - memberlist forgets a dead node after a while, so this package's table remembers it.
//   - The encoding of a large table differs between memberlist's versions, so streams convert it (withUnsignedCount).
//
// # Cost
//
// In an idle cluster of twenty, a node sends 4 packets of 60 bytes per second, and uses 0.1% of a core and 0.2 MiB
// (BenchmarkIdle, default intervals). With 3 or 20 nodes, a frozen node is suspect after 1 to 2 s, and dead on all nodes after 3
// to 5 s. When it resumes, all nodes see it alive in less than a second.
//
// The detector makes no decisions about companies or registers, and never votes. Next: package node, which uses it.
package member
