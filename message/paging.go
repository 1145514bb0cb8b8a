package message

// PagingStatus describes the pages that the programs on one node have paged out of their private heaps.
type PagingStatus struct {
	// Copies has their size in bytes, by the number of copies on other nodes that answer and are not stopping.
	Copies [3]uint64 `json:"copies"`
	// NoRoom says that the node's machine has too little free memory to take back the pages that have one copy.
	NoRoom bool `json:"no_room,omitempty"`
}
