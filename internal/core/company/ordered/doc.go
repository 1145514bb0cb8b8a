// Package ordered provides ordered sets, implemented as copy-on-write B-trees that can notice damage to their memory.
//
// A set from [NewChecked] keeps a checksum beside each item, and calls integrity.Fail if one does not match.
//
//	ORDERED1  An item is checked before it is returned, visited, replaced or deleted. It keeps its sum when it moves to another node.
//	ORDERED2  A search checks the two items between which it ends in each node. A damaged item that has turned the search the wrong
//	    way is one of them, because all later comparisons point back toward it. So damage cannot hide an intact item.
//	ORDERED3  The number of items in a node, and in the set, is stored twice and checked before it is used.
//
// The last two need access to the nodes, which is why no library provides the tree. Pointers between nodes have no checksum.
//
// The type of the tree is hidden behind an interface to keep builds fast. The Go compiler compiles all methods of an instantiated
// generic type again in every package that can reach the type, even through unexported fields. The scans are functions rather than
// methods of the interface, because a closure that is passed through an interface escapes to the heap.
package ordered
