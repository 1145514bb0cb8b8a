// Package chain proves to somebody who trusts no node that an operation is in a company's log.
//
//	operation ─▶ Leaf ─▶ Edge: the tree's right edge ─▶ Checkpoint, signed by the owners ─▶ Proof, a file ─▶ Keys.Check, offline
//	                     Stored hashes ──────────────────────────────────────────────────────┘
//
// The tree is that of RFC 6962, by golang.org/x/mod/sumdb/tlog and nothing beside it. Checkpoints and files have the formats
// tlog-checkpoint, tlog-cosignature and tlog-proof of c2sp.org, so that other programs can read them.
//
//	CHAIN1  A leaf, a checkpoint and an edge have one encoding each, and nothing else is read as one. So has a proof, apart from
//	    added signatures and the order of signatures.
//	CHAIN2  A proof holds only if as many different nodes as the key file requires have signed the root that leads to the leaf, and
//	    the leaf names the history that the root is of. Any nodes of the key file count: it does not say which own a company.
//	CHAIN3  Any changed character of a proof's file, as the cluster wrote it, is noticed, also in signatures that are not needed.
//	CHAIN4  A witness signs only what continues all that it has signed.
//
// It is pure. Next: package company, whose state has the edge.
package chain
