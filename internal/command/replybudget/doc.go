// Package replybudget lets a command reserve memory for a reply before it fetches the reply, although only the node that has the
// data knows its size. The HTTP server uses it, because it runs hundreds of commands at once in one process.
//
// The caller in the command's context has a [Budget]. Each read whose reply can be long then goes through [Fetch], in one of two ways:
//
//	with an advance   read ─▶ TryCharge ─▶ done, or drop the reply ─▶ Charge ─▶ read again
//	without one       brief read ─▶ done if the reply is short, or only its size ─▶ Charge ─▶ read again
//
// An advance is the permission to have one reply of any size before it is charged. There are only a few, so that a lone read
// takes one round trip, and many reads cannot fill the memory. A short reply takes one round trip in both ways.
//
//	REPLYBUDGET1  A long reply is fetched only under an advance or a charge, and no read waits while it has an advance.
//
// Nodes of format 9 send the whole reply to a brief read. Fetch drops it at once if it cannot be charged.
package replybudget
