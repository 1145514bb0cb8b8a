package past

import (
	"crypto/sha256"

	"dmalloc/message"
)

// Get finds the value that a key of a company had, its type, and its version: 0 if the key was not there.
func (h *Heap) Get(id message.CompanyID, key []byte) (value []byte, kind, version uint64, err error) {
	p, err := h.part(id)
	if err != nil {
		return nil, 0, 0, err
	}
	m := message.New(message.GET)
	m.Company, m.Data = id, key
	a := p.state.Read(m)
	if err := a.Err(); err != nil {
		return nil, 0, 0, err
	}
	if a.Size > 0 {
		value = make([]byte, a.Size)
		err = p.read(h.src, value, uint64(a.Address-id.Base()))
	}
	return value, a.Value, a.Length, err
}

// Keys lists the keys that a company had from one on and before another, most of them at most. more says that there were others.
func (h *Heap) Keys(id message.CompanyID, from, before []byte, most uint64) (rows []message.Row, more bool, err error) {
	p, err := h.part(id)
	if err != nil {
		return nil, false, err
	}
	m := message.New(message.SCAN)
	m.Company = id
	m.Data = message.AppendItem(nil, &message.Item{Kind: message.CheckKeys, Key: from, Last: before, Size: most, Data: make([]byte, sha256.Size)})
	a := p.state.Read(m)
	if err := a.Err(); err != nil {
		return nil, false, err
	}
	rows, err = message.ParseRows(a.Data)
	return rows, a.Length == 1, err
}

// Scan answers a SCAN from the state that a company had. A reply to message.ScanValues includes the values.
func (h *Heap) Scan(id message.CompanyID, m *message.Message) (*message.Message, error) {
	p, err := h.part(id)
	if err != nil {
		return nil, err
	}
	m.Company = id
	a := p.state.Read(m)
	if err := a.Err(); err != nil || message.ScanMode(a.Token) != message.ScanValues {
		return a, err
	}
	// The state has no pages, so its values are zero. They share the memory of the reply, and are filled in there.
	entries, err := message.ParseEntries(message.ScanValues, a.Data)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if len(e.Value) == 0 {
			continue
		}
		value, _, _, err := h.Get(id, e.Key)
		if err != nil {
			return nil, err
		}
		copy(e.Value, value)
	}
	return a, nil
}
