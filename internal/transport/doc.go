// Package transport carries messages and Raft's traffic between nodes, and clients' requests to nodes,
// over kept TCP connections: one port a node. It is the one place where links are delayed, cut and lossy.
//
//	Call, Ask  ─▶ route ─▶ link ─▶ outlet ─▶ queue ─▶ writer ═══TCP═══▶ reader ─▶ dispatch ─▶ Handle
//	SendRaft      which     fault?  dials     bounded                                 │   └──▶ Raft, Chunk
//	SendChunk     neighbour delay?  lazily    in bytes                                └ not for us: relay
//	      ▲                                                                                      │
//	      └──────────── pending (by id) ◀── reader ◀═══ the same connection ◀═══ queue ◀── reply ┘
//
// Between two nodes there are three classes of connections: messages, Raft, and bulk (snapshots). So a snapshot never
// delays a heartbeat. Each node dials one connection of each class. Answers return on the connection on which their
// request came. A node's request with the id 0 gets no answer, and may travel either way (Tell). To this package Raft's batches and chunks are opaque bytes.
//
// # Frames
//
//	u32  length of the rest, little endian like all that follows; bounded before anything is allocated
//	u8   kind: hello, refuse, request, alive, answer, failed, raft, chunk, taken, guest
//	u8   hops: how many nodes relayed it
//	u32  source node, u32 destination node; 0xffffffff is a client
//	u64  id, by which an answer finds its request
//	…    payload: an encoded message, a Raft batch, …
//	u32  for each hop, the node that relayed it, in order
//
// With Config.TLS all of this is inside TLS 1.3, and both sides show a certificate. Without it the bytes are plain. If only
// one side uses TLS, it tells the other so in words.
//
// The first frame in each direction is a hello of one fixed length: "DMAL", version, class, cluster,
// incarnation. A peer that does not match gets one refuse frame with the reason. Payloads of raft and chunk begin
// with the incarnation that they are for and that of their sender.
//
// # What always holds
//
//	TRANSPORT1  No length is trusted: every frame is first compared with the bound of its class, and memory for
//	    large ones grows with the bytes that arrive.
//	TRANSPORT2  Every queue is bounded in bytes. When it is full, a request is refused with Busy, and a Raft frame is
//	    dropped, because Raft repeats it. A long answer becomes a Busy. For a short one the connection
//	    to the slow reader is closed.
//	TRANSPORT3  The accept loop only accepts. Hellos are read in the connection's goroutine under a deadline. When too many
//	    peers have not said hello yet, the oldest is dropped. No accept error ends the loop before Close.
//	TRANSPORT4  Frames over one link and class stay in order, whatever its delay.
//	TRANSPORT5  A Sink is told of the end of each request exactly once, unless that is forgotten; a LinkError that says "not
//	    sent" means that no byte of the request left this process.
//	TRANSPORT6  The source of a frame is the node that the connection belongs to, or its last relay is. Raft's frames
//	    for or from another incarnation are dropped and counted. A client's request stays one when a node passes
//	    it on: it arrives as guest, with the client's role (role.go), and never as a request of that node.
//	TRANSPORT7  Close waits for every goroutine: one that accepts, and two a connection.
//	TRANSPORT8  With TLS no frame is read before both certificates are verified, and a hello claims no more than its
//	    certificate: a node's is for that node and for clients, a client's for clients. Handshakes are under way
//	    as part of TRANSPORT3: each in its connection's goroutine, under the deadline, as many as there may be strangers.
//	TRANSPORT9  A process that stood still has late requests in its sockets, and nobody knows which are late. So until a
//	    connection has been empty a moment after the gap, Handle is told that its requests may be older, and none is passed on.
//	    If the machine slept, the connection ends.
//	TRANSPORT10 From cluster format 6 on, the hello of a Raft or bulk connection carries the format in place of the version.
//	    A program that does not know that format refuses the connection, so it receives no log entries and no votes.
//	TRANSPORT11 With Config.Guard, frames are exchanged only with this Unix user's processes on this machine and with peers
//	    that prove a key (package auth), whichever side dialled. Until then a connection counts under TRANSPORT3.
//	TRANSPORT12 A peer whose token or certificate has a limited role is a client, whatever its hello claims, and receives no
//	    tokens. Handle gets only those of its requests that Message.Needs allows, also if a node has relayed them.
//	TRANSPORT13 After Pin, a client sends no request to a node of another cluster.
//
// Relaying: with a topology, frames go along a shortest path (route.go, pure); of equal ones, along the one with the lower
// node. A node passes on a frame for another node, with its own id added. Relays keep nothing of what nodes send. They
// send a client's request under an id of their own, so that its answer comes back to them.
//
// A relayed frame can be trusted only as far as the relay: TRANSPORT6 and TRANSPORT8 bind a frame to the connection on
// which it came, and no further.
//
// Faults hold for frames that this node sends to a neighbour; the other direction is the neighbour's.
//
// The package knows nothing of Dragonboat or of the directory's rules, and never retries: package client retries, and
// package owner hands Raft's traffic over. Next: package owner.
package transport
