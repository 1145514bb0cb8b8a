// Package rpc sends a client's messages to the cluster. It finds a company's leader, numbers each change so that the company applies
// it once, and retries until there is a final reply. All features of the client are built on its [Client].
//
//	Client.Do, Ask           a message to a company's leader (do.go)
//	Client.Call              a message to one particular node (call.go)
//	Client.Directory         the cached directory; Refresh takes a newer one from any node, and Decided reads the current one
//	Client.WithKey           a Client for a request with an idempotency key (key.go)
//
// # The path of a request
//
//  1. Client.Do (do.go) gives a change the client's ID and a sequence number (sequence.go), by which the company deduplicates it.
//     An allocation enters through Client.DoMovable instead, which also leaves time to try another company.
//  2. Client.run makes a request, which has the state of all attempts at the message. If a lease covers the bytes, it asks the lease
//     holder first (request.runAtHolder, holder.go).
//  3. request.run (request.go) works in rounds. In each, request.askOwners tries the cached leader and then the other owners, and
//     request.try follows their redirects. request.backoff waits between the rounds.
//  4. request.ask (attempt.go) makes one attempt at one node, and waits for as long as that node shows signs of life. request.send
//     hands the message to the [Carrier].
//  5. For a client.Conn, that is Connections.Ask (connections.go). It calls Transport.Ask (dmalloc/internal/transport), which encodes
//     the message and queues it for the node's TCP connection. The node's part of the path is described in node/doc.go.
//  6. The connection's reader passes the reply to eventQueue.Done (attempt.go), which wakes request.ask.
//  7. request.handleEvent and request.handleReply (reply.go) apply the rules in retry.go. Unless the reply is final, the
//     round continues. If time runs out, request.giveUp (giveup.go) builds the error.
//  8. Client.Do returns the final reply, and releases the sequence number. After an unknown outcome it may keep it for [Client.Again].
//
// A request has these parts:
//
//	intent.go      what the caller asked for: the values of its context
//	route.go       where the next attempt goes
//	attempt.go     the attempts in flight
//	transit.go     whether an attempt or its reply may still be queued on a slow link
//	findleader.go  the small request that finds the leader before a large one is sent
//	throttle.go    its turn among the client's requests, while the company is overloaded
//	outcome.go     what is known about the outcome, and above all whether the request may have been applied
//	hold.go        whether it waits because of the injected fault `raft hold`
//	retry.go       the rules: for each kind of reply or failure, whether, where and when the request is sent again
//
// # Terms
//
// Requests:
//
//	logged        of an operation: it changes something, and so goes through the company's Raft log
//	attempt       one transmission of a request to one node. Under an idempotency key, also one whole try at the caller's request.
//	round         one pass over the owners of a company
//	refusal       a reply whose status is not Done. A final reply, which may be a refusal, is one that the request does not retry.
//	sign of life  any bytes from a node. A node confirms with ALIVE that it has a request, if the request asks for that.
//	silent        of a node: it gave no sign of life in time, or its link failed
//	slack         the extra time that a reply may take because the network or the disks are slow
//	in doubt      of a change: it may or may not have been applied
//	age           the time since a request was first sent. It reveals a retry whose stored reply may have been evicted.
//	home node     the user's node (Config.Home)
//	fixed node    the one node to which the user has confined a request, in order to see how that node answers
//	listing       a command that may return a partial result during an outage (dmalloc/internal/command/listing)
//	session       one run of a lease holder, until it restarts
//	absorb        a lease holder absorbs a write when it only caches the bytes, and writes them back later
//
// Idempotency keys:
//
//	keyed       of a request or a Client: it has an idempotency key, which serves as its client ID
//	repetition  another call with the same key, possibly by another process. It must send the same messages under the same
//	            sequence numbers as the first call, so that the companies answer with the replies that they have stored.
//	derived     of a Client: it has its own client ID, but shares the connections and most caches of a long-lived one, its parent
//	pin         to store a result in the directory under the key, so that every repetition uses the same result
//
// Restores:
//
//	generation  a counter that increases when a restore or a recovery replaces a company's state
//	planned     a request is planned with the directory from which the client took its tables, names and companies
//	fence       to stop a request or a command that was planned before a restore; also the number that identifies the last restore
//
// Company 0 is the directory. Its epoch grows with each change, so it shows which of two copies is newer. The meaning of a message's
// generic fields, such as Value and Index, depends on its operation; package message documents them.
package rpc
