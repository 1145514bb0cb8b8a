package tables

// IsChunked reports whether the type number of a stored row marks a value that is split into chunks. The row then holds only their
// list. It is for package transfer.
func IsChunked(kind uint64) bool { return kind&chunkedFlag != 0 }
