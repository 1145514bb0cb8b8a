// Package starts keeps the file starts.json, in which a node records its own latest starts, and those that its peers have
// presented to it. Package rollback compares them.
//
//	STARTS1  A start is on disk before any peer learns of it. Otherwise a crash would make intact files look like an old copy.
//	STARTS2  Judge never waits for the disk. A peer's start is saved in the background, and the peer presents it again if this
//	    node restarts without it.
//	STARTS3  The file is not essential. Without it, or if it is damaged, only boot numbers are compared, until the node has
//	    started again.
//	STARTS4  Once Bar has returned, Open fails for these files.
//
// The records are not in identity.json, because the previous release refuses that file if it has unknown fields.
//
// Next: package owner, which sends the histories along with Raft's messages.
package starts
