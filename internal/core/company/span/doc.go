// Package span is a client's cache of the block lists of allocations that span several companies. Section 5 of package message
// defines the messages.
//
// Users see such an allocation as one range of addresses, all in its home company. Each block after the first is stored in another
// company, at a backing address there. The block list says where, so that a client can send a request directly to that company.
//
//	Find ──▶ Place: company and address there ──▶ request ──▶ reply ──▶ Heard: learn or forget a list; retry?
//
//	SPAN1  Cached lists do not overlap: a new list replaces all that it overlaps.
//	SPAN2  The cache never causes a refusal. If a reply contradicts a list, the reply wins and the list is dropped.
//
// A list may be stale, because another client freed the allocation and its addresses were reused. That is harmless: a request for
// a part names the transaction that created it, and the company checks that.
//
// The package does no I/O and has no lock. Next: package memory, which sends the requests.
package span
