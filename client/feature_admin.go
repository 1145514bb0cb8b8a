package client

// adminClient holds the methods that Heap gets from package admin.
type adminClient struct{}

// bindAdmin connects adminClient to h. from is the Heap that h is derived from, or nil.
func (h *Heap) bindAdmin(from *Heap) { h.adminClient = adminClient{} }
