// Package plan decides whether a request still means the same after the heap has been restored.
//
// A client encodes keys and values with cached table definitions, and resolves names to addresses before it uses them. A restore
// replaces both. So such a request carries the fence of the directory that it was planned with: a number that each restore
// increases. After a later restore, a node refuses the request with Stale. The client then reads the directory, and sends the
// request again unless a check of this package fails.
//
// See also package fence, which is the node's part, and package multistep, for commands that must stop after a restore.
package plan
