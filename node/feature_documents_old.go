package node

// The types of two fields of Node that are no longer used.
type (
	lives struct{}
	album struct{}
)
