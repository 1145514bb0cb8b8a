// Package receipts is a node's part of the transparency log: it stores the leaves of each company's Merkle tree, signs tree
// heads (checkpoints), and serves inclusion and consistency proofs.
//
//	an entry is applied    ──▶ its leaves are appended to the store
//	Raft takes a snapshot  ──▶ Sync, before the log is truncated
//	a snapshot arrives     ──▶ Adopt ──▶ the backfill loop fetches the missing leaves from other nodes
//	damage is found        ──▶ an empty store ──▶ the backfill loop copies what is readable, and fetches the rest
//	SIGN                   ──▶ a signed checkpoint
//	PROVE, LEAVES          ──▶ a proof, or a range of leaves, from the store
//
// A leaf records one operation, and a receipt proves that a leaf is in a signed tree. Each generation of a company has its own
// tree, whose first leaf names the last checkpoint of the previous generation. A gap is a range of leaves that this node lacks,
// and to backfill is to fetch them.
//
// A company's replicated state holds only the right edge of its tree. The leaves are local to each node, which is why a
// replica that starts from a snapshot has gaps to fill.
//
//	RECEIPTS1  A node signs only a root that follows from the entries that it has applied.
//	RECEIPTS2  A leaf is durable before the log entry that produced it is truncated.
//	RECEIPTS3  Applying an entry never waits for a store that has failed. The node replaces a damaged store at once. If it cannot
//	           store a leaf for another reason, such as a full disk, it stops, because it could never prove that leaf.
//	RECEIPTS4  A damaged store is deleted only after the node has all leaves of its companies again.
//
// The store is opened on first use, since most clusters never issue a receipt. The goroutines are the backfill loop and those of the
// search for damage. docs/design/receipts.md explains the design. Next: package translog, which has the formats and the verifier.
package receipts
