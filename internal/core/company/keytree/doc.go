// Package keytree is the ordered index of a company's keys, in memory and in snapshots. It maps each key to an [Entry], which says
// where the value is. It does not store values.
//
// In memory, a [Tree] is a copy-on-write B+tree. A node stores the common prefix of its keys once and packs the rest into one
// array, so a key needs no allocation of its own, and gives the garbage collector no pointer to follow. Each node also records when
// its subtree last changed, and its number of keys and earliest deadline. General-purpose B-tree libraries offer none of this.
//
// A generation is the time between two snapshots of a Tree; it is unrelated to a company's generation. Nodes of the current
// generation are modified in place, and older ones are copied first.
//
// In a heap snapshot, the keys are a tree of content-addressed chunks (internal/core/snapshots/image). A leaf chunk holds rows, each
// a key with its entry, and a list holds the names (hashes) of other chunks. The tree's shape depends only on the keys, as in a
// Merkle search tree, and not on the shape of the B+tree. [Tree.Write] reuses the chunks whose range of keys has not changed, and
// [Stored] reads a range without fetching the rest.
//
//	KEYTREE1  The keys of a node are sorted, and are within the bounds set by its parent. All leaves have the same depth.
//	KEYTREE2  A node of an earlier generation is never modified, and its range holds what it held when that generation ended.
//	KEYTREE3  A node's deadline is the earliest of all keys below it.
//	KEYTREE4  Equal keys and entries give the same chunks, whatever was written before.
//	KEYTREE5  The leaf chunks, concatenated, are the rows of all keys in order, as in a Raft snapshot. A program that knows only
//	    streams can therefore read the tree as one.
//	KEYTREE6  An inner node's count is the number of keys below it.
//	KEYTREE7  No result depends on a flipped bit, and no change gives one a valid check. A method that meets one calls integrity.Fail.
//
// [Scan], [Digest] and [View] encode ranges of keys for replies. The package is pure.
package keytree
