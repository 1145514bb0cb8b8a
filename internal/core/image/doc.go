// Package image splits a state into a tree of content-addressed chunks (pieces), and reassembles it. Equal bytes have the
// same name wherever they appear, so data that two images share is stored, sent and compared once.
//
//	Bytes  a page without the zeros at its end, or a stretch of a stream
//	Tree   up to 32 pieces by place: 32 pages, 32 trees of those, and so on
//	List   a text, and pieces one after the other: a stream in stretches, or a record with what it speaks of
//
//	snapshot (List) ─▶ company (List) ─┬─▶ its state  (Lists of Bytes; package keytree writes those of the keys)
//	                                   └─▶ its memory (Trees of Bytes)
//
// Keep and the other functions that follow names do not read texts, so a store of pieces needs to know nothing else of them.
//
//	IMAGE1  A piece's name is the SHA-256 of its kind and its body. Of a tree it is the root of a binary tree over the
//	    names in it, so that five sums a level prove what a page held.
//	IMAGE2  A piece has one encoding, so two nodes that write the same state get the same names.
//	IMAGE3  A stream is cut where its elements end and their sum says so, not by length. An element that comes in or goes
//	    changes the stretch that it is in, and seldom the next.
//	IMAGE4  Pieces are put before those that name them.
//
// It is pure. Next: package company, which writes its state as an image.
package image
