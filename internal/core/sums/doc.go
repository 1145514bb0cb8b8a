// Package sums computes the Merkle tree of checksums with which `verify` compares the replicas of a company. Equal states have
// equal trees, and a page that differs changes its part and the root.
//
//	root ── state             allocations, keys, transactions, clients, term, clock, index
//	     └─ part k            of the pages 512k … 512k+511
//	          └─ page         of its number and bytes; a page of zeros has none
package sums
