// Package byname keeps a request by name from reaching another allocation.
//
// An operation first looks up a name, and then uses the address. In between, the allocation can be freed and its addresses reused.
// So the operation's context carries its [Lookups], which remember the range of addresses that each name stood for. Package client
// attaches a message.NameCheck to every request for an address in such a range, and the company checks it in the request's own log
// entry.
//
//	lookup ──▶ Lookups.Add ──▶ request ──▶ Lookups.At ──▶ name check in the message ──▶ company
//
//	BYNAME1  A request for an address that a name stood for reaches the allocation that had the name then, or fails.
//	BYNAME2  The ranges of one operation do not overlap. A lookup that displaces another allocation's range is remembered.
//
// A nil *Lookups remembers nothing, so callers need not ask whether their context has one. docs/design/names.md explains the design.
package byname
