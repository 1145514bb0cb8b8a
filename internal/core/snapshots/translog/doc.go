// Package translog implements a transparency log, which proves that an operation is in a company's log to a verifier that trusts no
// single node.
//
//	operation ─▶ Leaf ─▶ Edge: the tree's right edge ─▶ Checkpoint, signed by the owners ─▶ Proof, a file ─▶ Keys.Check, offline
//	                     Stored hashes ──────────────────────────────────────────────────────┘
//
// The tree is the Merkle tree of RFC 6962, computed entirely by golang.org/x/mod/sumdb/tlog. Checkpoints and files use the
// c2sp.org formats tlog-checkpoint, tlog-cosignature and tlog-proof, so that other programs can read them.
//
//	TRANSLOG1  A leaf, a checkpoint and an edge each have one encoding, and the parsers accept no other. The same holds for a
//	    proof, apart from added signatures and the order of signatures.
//	TRANSLOG2  A proof is valid only if the number of distinct nodes that the key file requires have signed a root that includes
//	    the leaf, and the leaf names that root's origin. Any node in the key file counts, because the file does not list owners.
//	TRANSLOG3  Any changed character in a proof file from the cluster is detected, even in a signature that is not needed.
//	TRANSLOG4  A witness signs only a tree that extends everything that it has signed before.
//
// It is pure. Next: package company, whose state includes the edge.
package translog
