// Package stash stores the evicted pages of private heaps in the memory of other nodes. A Server stores pages in numbered slots,
// and a Peer is the client of one node's Server.
//
// Every request has a reply: one byte, which is 0 on success, followed by the pages for a get. Numbers are little endian.
//
//	u8 operation    u32 count    count × u32 slot    for a put, count × 4096 bytes
//
// When the server's node is about to stop, it hands over: it waits until its clients have copied their pages elsewhere. Requests
// without slots coordinate that.
//
//	get   a ping; the reply is 2 while the server is handing over
//	put   the client still needs the server's pages
//	drop  the client no longer needs them
//
// A session is one run of a node's mapd, including restarts of its worker.
//
//	STASH1  A put or drop that its client has abandoned never overtakes a later one. A client sends them on one connection at a
//	        time, and the server refuses them from any connection older than the last that sent one.
//	STASH2  The server's slots are in a memory file, which survives a crash of mapd's worker. A new session has lost them all.
//	STASH3  A server that is handing over refuses new pages. It is released once each client has said that it no longer needs its
//	        pages, or has not asked for more time for handoverTimeout.
package stash
