// Package byname keeps a request by name, or through a handle, from reaching another allocation.
//
// An operation first looks up a name, and then uses the address. In between, the allocation can be freed and its addresses reused.
// So the operation's context carries its [Lookups], which remember the range of addresses that each name stood for. Package client
// attaches a message.NameCheck to every request for an address in such a range, and the company checks it in the request's own log
// entry.
//
//	lookup ──▶ Lookups.Add ──▶ request ──▶ Lookups.At ──▶ name check in the message ──▶ company
//
// A handle (message.Handle) needs no lookup. [Lookups.Hold] records its range, and the check has its serial.
//
//	BYNAME1  A request for an address that a name stood for reaches the allocation that had the name then, or fails.
//	BYNAME2  The ranges of one operation do not overlap. If a lookup finds another allocation in the range of an earlier lookup,
//	         it replaces that range, and [Lookups.Displaced] reports it.
//	BYNAME3  Nothing replaces a handle: a request for its addresses reaches its allocation, or fails.
//
// # Terms
//
//	reference  the result of one lookup: a name, its range of addresses and its tag; or the range and serial of a handle
//	tag        the number that ties a name to one allocation; 0 if it is unknown, as in a snapshot
//	fence      a number that identifies the last restore of the heap (message.Directory.Fence)
//
// A nil *Lookups remembers nothing, so callers need not ask whether their context has one. docs/design/names.md explains the design.
package byname
