// Package trace defines the events that nodes record while somebody follows them, and the request that fetches the events.
//
//	TRACE1  An event contains no user data: no bytes of the heap, keys, values, names or error texts.
//
// Next: package recorder, which stores the events on a node.
package trace
