package past

import (
	"time"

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

// TimeLeft returns how long a key had left when the snapshot was taken, or 0 if it had no deadline.
func (h *Heap) TimeLeft(id message.CompanyID, key []byte) (time.Duration, error) {
	p, err := h.part(id)
	if err != nil {
		return 0, err
	}
	rows := p.state.Keys(string(key), string(key)+"\x00", 1)
	if len(rows) == 0 {
		return 0, nil
	}
	return message.TimeLeft(rows[0].Deadline, uint64(h.Record.TakenMS)), nil
}

// Keys lists up to limit keys that a company had in [from, before). more reports that there were others.
func (h *Heap) Keys(id message.CompanyID, from, before []byte, limit uint64) (rows []message.Row, more bool, err error) {
	a, err := h.Scan(id, message.NewScan(message.ScanKeys, from, before, limit, 0))
	if err != nil {
		return nil, false, err
	}
	mode, more := message.ScanReply(a)
	rows, err = message.ParseScanRows(mode, a.Data)
	return rows, more, err
}

// Scan answers a SCAN from the state that a company had. A reply to message.ScanValues includes the values.
func (h *Heap) Scan(id message.CompanyID, m *message.Message) (*message.Message, error) {
	p, err := h.part(id)
	if err != nil {
		return nil, err
	}
	m.Company = id
	a := p.state.Read(m)
	a.Token = uint64(h.Record.TakenMS) // the time left counts from then
	if err := a.Err(); err != nil || message.ScanMode(m.Value) != message.ScanValues {
		return a, err
	}
	// The state has no pages, so its values are zero. They share the memory of the reply, and are filled in there.
	rows, err := message.ParseScanRows(message.ScanValues, a.Data)
	if err != nil {
		return nil, err
	}
	for _, r := range rows {
		if len(r.Value) == 0 {
			continue
		}
		value, _, _, err := h.Get(id, r.Key)
		if err != nil {
			return nil, err
		}
		copy(r.Value, value)
	}
	return a, nil
}
