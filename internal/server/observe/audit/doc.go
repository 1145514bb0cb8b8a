// Package audit writes individual requests to a node's log: slow ones with their key and stages, and administrative, destructive
// and refused ones with their caller. It has no goroutine.
//
//	AUDIT1  No line contains a token, a digest of one, a stored value or a request's body. A token appears as its position in the file.
//	AUDIT2  Each kind of line has its own rate limit, so a flood of refusals cannot hide an administrator's request. The next line
//	    of a kind says how many were omitted.
//	AUDIT3  Text from a caller is only ever the value of an attribute, which the log's handler escapes, and its length is limited.
//
// Next: package events, which logs the changes of the cluster; package daemon, which formats the log.
package audit
