package message

// PagingStatus describes the pages that the programs on one node have paged out of their private heaps.
type PagingStatus struct {
	// Copies[n] is the size, in bytes, of the pages that have n copies. Only copies on other nodes that answer and are not
	// stopping count.
	Copies [3]uint64 `json:"copies"`
	// NoRoom says that the node's machine has too little free memory to take back the pages that have one copy.
	NoRoom bool `json:"no_room,omitempty"`
}
