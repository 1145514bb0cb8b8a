// # 25. Batches
//
// BATCH and GATHER carry up to MaxElements independent operations of one kind to one company. Value is that kind, and Data
// has the elements. Numbers are varints, and keys and data are length-prefixed.
//
//	request  value   fields of an element
//	BATCH    MALLOC  size
//	BATCH    FREE    address
//	BATCH    WRITE   address, data
//	BATCH    CHANGE  route, type, TTL, 0 or 1 followed by the expected version, key, data: a put of a table key
//	GATHER   READ    address, size
//	GATHER   GET     route, key
//
// The flag PartOf and Txn apply to all addresses, as in WRITE and READ.
//
// A company serves only the simple cases. It skips an element that it would refuse, or that needs a further step, such as
// revoking a lease, following a redirect or removing a name. A skipped element has had no effect, and the client sends it as a
// single request, which completes it or explains the refusal.
//
// The reply's Value is the number of elements that the company has considered. It is less than the number sent if the results
// would not fit into a reply; the client then sends the rest as a new request.
//
// BATCH is one logged request, so it is deduplicated as a whole (section 4). The Blocks of its reply are the runs of
// consecutive elements that were applied: Behind is the index of a run's first element, and Size is its length. Address is the
// result of that first element. For MALLOC, that is an address, and the run's allocations are adjacent. For CHANGE, it is a
// version, and the run's versions are consecutive. The reply's Size is the number of bytes that were allocated or freed.
//
// The Data of the reply to GATHER has one result for each element that was considered: 0 if it was skipped, or 1 followed by
// version, type, milliseconds left and data. A key that does not exist has version 0.
package message
