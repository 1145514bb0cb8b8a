package client

// documentClient holds the methods that Heap gets from package documents.
type documentClient struct{}

// bindDocuments connects documentClient to h. from is the Heap that h is derived from, or nil.
func (h *Heap) bindDocuments(from *Heap) { h.documentClient = documentClient{} }
