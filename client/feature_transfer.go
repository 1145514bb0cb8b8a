package client

import "dmalloc/client/transfer"

// bindTransfer connects the methods for import and export to h.
func (h *Heap) bindTransfer(*Heap) { h.TransferClient = transfer.New(&h.keys, &h.DocumentClient) }

// The types of package [transfer].
type (
	ExportOptions  = transfer.ExportOptions
	Exported       = transfer.Exported
	ImportOptions  = transfer.ImportOptions
	Imported       = transfer.Imported
	ImportQuestion = transfer.Question
	ImportReading  = transfer.Reading
)
