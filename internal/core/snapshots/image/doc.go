// Package image stores a state as a tree of content-addressed chunks, and reassembles it. The API calls a chunk a piece, its hash
// its name, and a chunk tree an image. Equal bytes have the same name wherever they appear, so data that two snapshots share is
// stored, sent and compared once.
//
//	Bytes  a page without its trailing zeros, or a segment of a stream
//	Tree   up to 32 children by position: 32 pages, 32 trees of pages, and so on
//	List   a text and a sequence of children: the segments of a stream, or a record and the chunks that it describes
//
//	snapshot (List) ─▶ company (List) ─┬─▶ its state  (Lists of Bytes; package keytree writes those of the keys)
//	                                   └─▶ its memory (Trees of Bytes)
//
// A stream is a sequence of bytes that is stored as Lists of Bytes. It consists of elements, such as records, whose ends its
// writer marks. A Source supplies chunks, and a Sink stores them. A window is a company's address range, and page numbers count
// from its start. The children of a Tree of height 0 are pages, and those of a Tree of height h are Trees of height h-1.
//
// Copy and the other functions that follow references do not parse the texts, so a chunk store does not need to understand them.
//
//	IMAGE1  A chunk's name is the SHA-256 of its kind and body. For a Tree it is the root of a binary Merkle tree over the
//	    children's names, so five hashes per level prove the content of a page.
//	IMAGE2  A chunk has one encoding, so two nodes that write the same state get the same names.
//	IMAGE3  Chunking is content-defined: a stream is cut at the end of an element, depending on its checksum. Inserting or
//	    removing an element changes its own chunk, and rarely the next.
//	IMAGE4  A chunk is stored before any chunk that refers to it.
//
// It is pure. Next: package company, which writes its state as a chunk tree.
package image
