package client

// registerClient holds the methods that Heap gets from package registers.
type registerClient struct{}

// bindRegisters connects registerClient to h. from is the Heap that h is derived from, or nil.
func (h *Heap) bindRegisters(from *Heap) { h.registerClient = registerClient{} }
