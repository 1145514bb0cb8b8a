// Package translog implements a transparency log, which proves that an operation is in a company's log to a verifier that trusts no
// single node.
//
//	operation ─▶ Leaf ─▶ Edge: the tree's right edge ─▶ Checkpoint, signed by the owners ─▶ Proof, a file ─▶ Keys.Check, offline
//	                     Stored hashes ──────────────────────────────────────────────────────┘
//
// The tree is the Merkle tree of RFC 6962, computed entirely by golang.org/x/mod/sumdb/tlog. Checkpoints and files use the
// c2sp.org formats tlog-checkpoint, tlog-cosignature and tlog-proof, so that other programs can read them.
//
// Terms:
//
//   - A leaf is the text that records one operation. Each generation of a company has one Merkle tree of leaves, and the origin
//     is the name of that tree.
//   - A checkpoint is the origin, size and root hash of a tree at one moment. The company's owners sign it.
//   - A proof, which users call a receipt, is a file with a leaf, a signed checkpoint and the hashes that connect the two.
//   - A key file lists the nodes' public keys, and how many of them must sign.
//   - A witness is an independent party that cosigns a checkpoint after verifying that the tree has only grown. A fork is a
//     tree that does not extend an earlier one.
//   - A storage index is the position of a hash in the sequence of all hashes of a tree, as package tlog numbers them.
//
// Invariants:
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
