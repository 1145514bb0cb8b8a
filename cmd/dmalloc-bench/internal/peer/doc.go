// Package peer starts other systems on this machine and runs the workloads of package bench against them, from a client process
// of their own. Package bench/compare decides what is compared, and judges the results.
//
//	dmalloc-bench compare ──Start──▶ Server: etcd, Redis, raw Dragonboat, as processes on free loopback ports
//	        │                                   ▲
//	        └─Order─▶ dmalloc-bench client ──Conn──┘   one process per measurement: Do dials, bench.Run measures
//	        ◀─Result─┘
//
//	one file per peer  etcd.go (messages in etcd_proto.go) redis.go raw.go heap.go; package plain for the disk and the network alone;
//	                   backup.go for restic and borg, which run once per operation
//	slower networks    network.go runs dmalloc and etcd with TLS under package delay
//	shared workloads   batch.go for batches, event.go for watches, lock.go for locks (with etcd's recipe in etcd_lock.go)
//
// Terms: a peer is a system under test, including dmalloc itself. A Server is a running peer, and a member is one of its
// processes. An Order describes one measurement.
//
// Package bench can measure only mallocs, frees, writes and reads of addresses. So every other operation is disguised as one of
// those. An adapter (peer.go) replaces a connection's malloc with the creation of a key or document, and its write with the
// operation to measure.
//
// A Conn maps an allocation to a key, and a free to its deletion. An operation that a peer lacks fails with Unsupported.
//
//	PEER1  A Server's processes end with Close. If this process ends first, for any reason, the kernel kills them.
//	PEER2  They write only to the directory that Start was given.
//	PEER3  For a peer that is not installed, Start returns a *Missing, which says what to install, and starts nothing.
//
// Like a heap, etcd and raw Dragonboat sync a majority before they answer. Redis syncs too ("redis"), but WAIT counts the
// replicas that have received a write, not those that have synced it.
//
// Each process has one goroutine, which waits for it to exit. Close waits for those goroutines.
package peer
