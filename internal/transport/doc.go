// Package transport carries messages and Raft traffic between nodes, and requests from clients to nodes, over persistent
// TCP connections. Each node listens on one port. All link faults (delay, partition and loss) are injected here.
//
//	Call, Ask  ─▶ route ─▶ link ─▶ dialer ─▶ queue ─▶ writer ═══TCP═══▶ reader ─▶ dispatch ─▶ Handle
//	SendRaft      which     fault?  dials     bounded                                 │   └──▶ Raft, Chunk
//	SendChunk     neighbor  delay?  lazily    in bytes                                └ not for us: relay
//	      ▲                                                                                      │
//	      └──────────── pending (by ID) ◀── reader ◀═══ the same connection ◀═══ queue ◀── reply ┘
//
// There are three classes of connections between two nodes: message, Raft and bulk (snapshots), so that a snapshot never
// delays a heartbeat. A node dials one connection of each class to each neighbor. A reply returns on the connection that
// carried its request. A node's request with ID 0 is one-way: it gets no reply, and may use a connection that either side
// dialed (see Tell). Raft batches and snapshot chunks are opaque to this package.
//
// # Terms
//
//   - A link is this side's state for one other node: its address, the connections to it, and its injected faults.
//   - A neighbor is a node that this one reaches without a relay. Without a topology, every node is a neighbor.
//   - The dialer of a connection is the side that opened it, and the listener is the side that accepted it.
//   - message.NoNode in place of a node ID stands for a client. As the destination of a hello, it means any node.
//   - A seed is an address that the user gave a client, and that leads to some node of the cluster.
//   - A stall is a period in which this process did not run, for example because it was stopped or its machine slept.
//   - A timestamp is an int64 of monotonic nanoseconds since the Transport was created. 0 means never or, for a due time, at
//     once.
//   - The format is the version of the cluster's data format.
//   - A name that begins with "planted" enables a deliberate bug for a test. It is a false constant in production (plant.go).
//
// # Frames
//
// Integers are little endian.
//
//	u32  length of the rest of the frame; checked before anything is allocated
//	u8   kind: hello, refuse, request, alive, reply, relay failed, raft, chunk, chunk ack, proxied,
//	     ping, pong, part, urgent
//	u8   hops: the number of nodes that relayed the frame
//	u32  source node, u32 destination node; 0xffffffff is a client
//	u64  ID, which matches a reply to its request
//	…    payload: an encoded message, a Raft batch, …
//	u32  for each hop, the node that relayed the frame, in order
//
// With Config.TLS, frames travel inside TLS 1.3 and both sides present a certificate. Otherwise they are plaintext. If only
// one side uses TLS, the dialer gets an error that says so.
//
// A connection begins with a handshake, in which each side sends a hello frame of fixed length: "DMAL", version, class,
// cluster ID and incarnation (a counter that increases when a node is wiped). If the listener does not accept the dialer's
// hello, it sends one refuse frame with the reason. The payload of a raft or chunk frame begins with the incarnations of the
// receiver and the sender.
//
// # Relaying
//
// If the cluster has a topology, frames follow a shortest path, and ties go to the lower node ID (route.go). A node that
// receives a frame for another node appends its own ID and forwards it. It keeps no state for frames that come from nodes.
// A client has no node ID to which a reply could be routed, so the first node proxies a client's request: it sends the request
// on under a request ID of its own, and passes the reply back.
//
// A client also uses a proxy for a node whose address does not work from where the client runs (fallback.go). It then connects that
// node's link to a seed, which is an address that the user gave. This differs from a TCP tunnel in two ways: the destination does
// not mistake the client for the proxy's Unix user, and the faults and limits of the links between nodes apply.
//
// A relayed frame is only as trustworthy as the relay. TRANSPORT6 and TRANSPORT8 authenticate the last hop, not the source.
//
// An injected fault affects the frames that this node sends to a neighbor. The neighbor controls the other direction.
//
// # Invariants
//
//	TRANSPORT1  No length is trusted. A frame's length is first checked against the limit of its class, and the buffer for a
//	    large frame grows only as its bytes arrive.
//	TRANSPORT2  Every send queue is bounded in bytes. When a queue is full, a request fails with Busy, and a Raft frame is
//	    dropped, because Raft retransmits. A long reply is replaced by a Busy reply. If even a short reply does not fit, the
//	    connection to the slow reader is closed. The queues of a node's clients also share one bound (clients.go).
//	TRANSPORT3  The accept loop only accepts. Each handshake runs in its connection's goroutine, under a deadline. When too many
//	    handshakes are in progress, the oldest is evicted. No accept error ends the loop before Close.
//	TRANSPORT4  Frames of one class on one link stay in order, even if the link's delay changes. Only an urgent request and its
//	    replies may overtake others.
//	TRANSPORT5  Sink.Done is called exactly once for each request, unless the caller calls Forget. If a LinkError's Sent is
//	    false, no byte of the request left this process.
//	TRANSPORT6  The peer of a connection must be the source of each frame on it, or the frame's last relay. Raft frames for or
//	    from another incarnation are dropped and counted. A client's request never gains a node's privileges: when a node
//	    proxies it, it arrives as a proxied frame with the client's role (role.go).
//	TRANSPORT7  Close waits for every goroutine: the accept loop, and the reader and writer of each connection.
//	TRANSPORT8  With TLS, no frame is read before both certificates are verified, and a hello may claim only what its certificate
//	    allows. A node's certificate is valid for that node or for a client; a client's is valid only for a client. TLS
//	    handshakes fall under TRANSPORT3: the same goroutine, the same deadline and the same limit on their number.
//	TRANSPORT9  After the process has stalled, its sockets hold stale requests that cannot be told from new ones. Until a
//	    connection has been seen empty shortly after the stall, Peer.Since tells Handle that its requests may predate the stall,
//	    and none of them is relayed. If the machine slept, the connection is closed instead.
//	TRANSPORT10 The hello of a Raft or bulk connection carries the cluster's format in place of the version.
//	    A program that does not know that format refuses the connection, so it receives no log entries and no votes.
//	TRANSPORT11 With Config.Guard, frames are exchanged only with this Unix user's processes on this machine and with peers
//	    that prove a key (package auth), whichever side dialed. A Guard without tokens admits root instead of such peers, and a
//	    client that has met one uses no listener of a third user. Authentication is part of the handshake of TRANSPORT3.
//	TRANSPORT12 A peer whose token or certificate has a limited role is a client, whatever its hello claims, and receives no
//	    tokens. Handle gets only those of its requests that Message.Needs allows, even if a node has relayed them.
//	TRANSPORT13 After RequireCluster, a client sends no request to a node of another cluster.
//	TRANSPORT14 A connection is closed within 10 s after the peer's machine has stopped answering (package deadpeer). Every dial
//	    resolves the peer's name again.
//	TRANSPORT15 A client relays only through a node of its cluster, and only until the destination's own address works. If that
//	    address has worked before, no request waits for a seed.
//	TRANSPORT16 Without credentials, plain HTTP requests for /healthz and /readyz get a status code, and nothing else.
//	TRANSPORT17 Only a node can state for whom it sends a request. A client's Peer.Caller follows from its role or, in a cluster
//	    without credentials, from the Unix user who owns its socket (caller.go).
//	TRANSPORT18 A slow link is not a silent peer. While a frame between a client and a node arrives in parts, the client gets a
//	    sign of life for them, whichever side receives it (progress.go). A write fails only if the peer reads nothing at all
//	    (socket.go).
//	TRANSPORT19 The requests of all clients that exceed 16 KiB share a budget of bytes. Beyond it, a node discards such a request as
//	    it arrives, and replies Busy. Only a few of their handlers build a long reply at once (large.go).
//	TRANSPORT20 No request of a client from before the previous data format is handled or relayed (clientformat.go).
//	TRANSPORT21 Between a client and a node, each side has only as many bytes in flight as the link delivers in half a second to
//	    a second (pace.go, window.go).
//	TRANSPORT22 If such a connection is backed up, the requests and replies that nobody awaits are dropped, even in the middle of a
//	    frame (abandon.go).
//	TRANSPORT23 Clients cannot take the connections that nodes need, and an idle client gives way to a new one (clients.go).
//	TRANSPORT24 A client replaces a silent connection when, and only when, a new one reaches the node first (challenge.go). It also
//	    gives up a silent relay for which there is no replacement.
//
// The package knows nothing of Dragonboat or of the directory's rules, and never retries a request. Package client retries,
// and package owner connects Dragonboat to the transport. Next: package owner.
package transport
