// Package ordered provides ordered sets, implemented as copy-on-write B-trees by github.com/google/btree.
//
// It exists to keep builds fast. The Go compiler compiles all methods of an instantiated generic type again in every
// package that can reach the type, even through unexported fields. With btree.BTreeG in the fields of company.Company,
// that was 1,200 functions in most packages of the client and the server. An interface hides the type.
//
// The scans are functions rather than methods of the interface, because a closure that is passed through an interface
// escapes to the heap.
//
// google/btree is archived, but memberlist imports it too. github.com/tidwall/btree v1.8.2 is no faster, and its nodes share
// their arrays after a split, which keeps replaced items from the garbage collector.
package ordered
