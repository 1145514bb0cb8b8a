// # 25. Batches
//
// BATCH and GATHER carry up to MaxElements independent operations of one kind, called elements, to one company. BATCH is for
// changes, and GATHER for reads. (They are unrelated to the batch of section 3, which is the payload of a Raft entry.) Value is
// the kind, as the number of an operation, and Data has the elements. Numbers are varints, and keys and data are length-prefixed.
//
//	request  value   fields of an element
//	BATCH    MALLOC  size
//	BATCH    FREE    address
//	BATCH    WRITE   address, data
//	BATCH    CHANGE  route, type, TTL, 0 or 1 followed by the expected version, key, data: a put of a table key
//	GATHER   READ    address, size
//	GATHER   GET     route, key
//
// The flag PartOf and Txn apply to all addresses, as in WRITE and READ (section 5). Route is as in Item.Route.
//
// A company serves only the simple cases. It skips an element that it would refuse, or that needs a further step, such as
// revoking a lease, following a redirect or removing a name. A skipped element has had no effect, and the client sends it as a
// single request, which completes it or explains the refusal.
//
// The reply's Value is the number of elements that the company has considered. It is less than the number sent if the results
// would not fit into a reply; the client then sends the rest as a new request.
//
// BATCH is one logged request, so it is deduplicated as a whole (section 4). The reply's Size is the number of bytes that were
// allocated or freed. Each of its Blocks describes a range of consecutive elements that were applied (AppliedRange): Behind is the
// index of the range's first element, Size is the number of elements, and Address is the result of the first one. For MALLOC, that
// result is an address, and the range's allocations are adjacent. For CHANGE, it is a version, and the versions are consecutive.
// For example, if element 2 of five is skipped, one block has Behind 0 and Size 2, and another has Behind 3 and Size 2.
//
// The Data of the reply to GATHER has one result for each element that was considered: 0 if it was skipped, or 1 followed by
// version, type, milliseconds left and data. A key that does not exist has version 0.
package message
