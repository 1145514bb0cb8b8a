package client

import (
	"context"

	"dmalloc/client/proofs"
)

type (
	// Receipts collects the IDs of the changes that were made with one context.
	Receipts = proofs.Receipts
	// LeafID identifies a provable change as a leaf of a company's Merkle tree.
	LeafID = proofs.LeafID
	// Receipt proves a change to anybody who has the cluster's public keys.
	Receipt = proofs.Receipt
)

// WithReceipts returns a context whose changes can be proved later. See [proofs.WithReceipts].
func WithReceipts(ctx context.Context) (context.Context, *Receipts) { return proofs.WithReceipts(ctx) }

// ParseLeafID parses the result of LeafID.String.
func ParseLeafID(s string) (LeafID, error) { return proofs.ParseLeafID(s) }
