package client

// tableClient holds the methods that Heap gets from package tables.
type tableClient struct{}

// bindTables connects tableClient to h. from is the Heap that h is derived from, or nil.
func (h *Heap) bindTables(from *Heap) { h.tableClient = tableClient{} }
