// Package lastsnapshot resolves the SNAPSHOT arguments of shell commands, and keeps the meaning of the word `last`.
//
// A schedule or another user may take a snapshot at any time. `last` therefore means the snapshot that this shell most recently
// took or loaded, so that `snap restore last` or `snap rm last` cannot reach somebody else's. Only a shell that has none uses the
// newest in the cluster. Package repl decides whether `last` may be used at all.
package lastsnapshot
