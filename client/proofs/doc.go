// Package proofs is the client of a transparency log: it fetches signed checkpoints and Merkle proofs of changes (receipts).
// Programs call the methods of [ProofClient] on a client.Heap.
//
// Each company keeps a Merkle tree with one leaf for each change that asked for a receipt. A change asks by running with a
// context from [WithReceipts]: the request path calls [Request] before it sends a message and [Collect] with the reply.
// [ProofClient.Receipt] later has the company's owners (replicas) sign a checkpoint, and adds the leaf's inclusion proof.
//
// A checkpoint is returned only with valid signatures of a majority of the owners over the same tree, and a receipt only
// after it has been verified. docs/design/receipts.md has the design, and package internal/core/snapshots/translog the formats.
//
// A checkpoint, or tree head, is the size and root hash of a company's tree. A restore or a recovery starts a new generation of
// the company, which has a tree of its own. scope.Refuse fails if the context carries a transaction or a snapshot.
package proofs
