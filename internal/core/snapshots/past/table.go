package past

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/company/keytree"
	"dmalloc/internal/core/tables/slots"
	"dmalloc/message"
)

// eachKey calls f for a company's keys in [from, before), until it returns false. The key is valid only during the call. If the
// snapshot has a tree of keys, it fetches only that range.
func (h *Heap) eachKey(id message.CompanyID, from, before []byte, f func(key []byte, e keytree.Entry) bool) error {
	p, err := h.part(id)
	if err != nil || bytes.Compare(from, before) >= 0 {
		return err
	}

	// Use the company's state if it is already loaded, or if the snapshot has no separate tree of keys (p.Keys is 0).
	if p.Keys == 0 || p.state != nil {
		return h.view(id, func(c *company.Company) { c.KeyTree().Range(from, before, f) })
	}

	// Otherwise open the stored tree. It reads from the remote source, without going through the cache of pages.
	if p.keys == nil {
		root, err := p.KeyTree(h.src.remote)
		if err != nil {
			return err
		}
		p.keys = keytree.Open(h.src.remote, root)
	}
	return p.keys.Range(from, before, f)
}

// Generation returns the highest generation that appears in the versions of the snapshot's keys. A restore or a recovery starts a
// new generation, which gives all keys of a company new versions. So it is enough to read the first key of each company.
func (h *Heap) Generation() (highest uint64, err error) {
	for _, id := range h.Record.Companies {
		end := bytes.Repeat([]byte{0xff}, message.MaxKey+1) // sorts after every key
		err := h.eachKey(id, nil, end, func(_ []byte, e keytree.Entry) bool {
			highest = max(highest, message.GenerationOf(e.Version))
			return false
		})
		if err != nil {
			return 0, err
		}
		if p := h.parts[id]; p.state != nil { // eachKey has loaded the state, as it does for a company without keys
			if err := h.view(id, func(c *company.Company) { highest = max(highest, c.VersionGeneration()) }); err != nil {
				return 0, err
			}
			p.state = nil // the states of all companies together may not fit in memory
		}
	}
	return highest, nil
}

// entry returns the entry of a key, or the zero Entry.
func (h *Heap) entry(id message.CompanyID, key []byte) (found keytree.Entry, err error) {
	successor := append(slices.Clip(key), 0) // the smallest key after key
	err = h.eachKey(id, key, successor, func(_ []byte, e keytree.Entry) bool {
		found = e
		return false
	})
	return found, err
}

var errDropped = message.Errorf(message.Missing, "the table or namespace was being dropped when the snapshot was taken; use an earlier snapshot")

// checkWhole fails if a company had begun to drop the table of a key, because some of the table's keys may then be gone.
func (h *Heap) checkWhole(id message.CompanyID, key []byte) error {
	table := string(key[:min(len(key), message.TableID)]) // a stored key begins with its table's ID
	marker, err := h.entry(id, slots.MarkerKey(table))
	if marker.Kind == slots.MarkerDropped {
		return errDropped
	}
	return err
}

// Tables returns the tables and namespaces, except those that a company's marker shows as being dropped. It ignores a company
// that cannot be read, so that the tables stay visible. An attempt to read that company's keys reports the error.
func (h *Heap) Tables() []message.Table {
	unreadable := map[message.CompanyID]bool{}
	return slices.DeleteFunc(slices.Clone(h.Record.Tables), func(t message.Table) bool {
		return slices.ContainsFunc(h.Record.Companies, func(id message.CompanyID) bool {
			if int(id) >= t.Reach() || unreadable[id] { // a company from Reach on has no keys of the table
				return false
			}
			marker, err := h.entry(id, slots.MarkerOf(&t))
			unreadable[id] = err != nil
			return marker.Kind == slots.MarkerDropped
		})
	})
}

// HasHiddenKeys reports whether the snapshot has keys of a table that Tables omits, as it does after an unfinished drop.
func (h *Heap) HasHiddenKeys() (bool, error) {
	// shown has the marker keys of the visible tables, and of the internal table of locks.
	shown := map[string]bool{string(slots.MarkerKey(message.LockTable)): true}
	for _, t := range h.Tables() {
		shown[string(slots.MarkerOf(&t))] = true
	}

	end := bytes.Repeat([]byte{0xff}, message.MaxKey+1) // sorts after every key
	for _, id := range h.Record.Companies {
		hidden := false
		err := h.eachKey(id, nil, end, func(key []byte, _ keytree.Entry) bool {
			// Only keys that belong to a hash slot count. The others are internal, such as the markers.
			// A key's table is identified here by the key of its marker.
			hidden = slots.Placed(key) && !shown[string(slots.MarkerKey(string(key[:message.TableID])))]
			return !hidden
		})
		if hidden || err != nil {
			return hidden, err
		}
	}
	return false, nil
}

// readValue fills value from a company whose part has been read.
func (h *Heap) readValue(id message.CompanyID, at message.Addr, value []byte) error {
	return h.parts[id].read(h.src, value, uint64(at-id.Base()))
}

// Get returns the value, type and version of a key in a company. The version is 0 if the key did not exist.
func (h *Heap) Get(id message.CompanyID, key []byte) (value []byte, kind, version uint64, err error) {
	// Validate the key as a company would validate a GET.
	m := message.New(message.GET)
	m.Company, m.Data = id, key
	if refused := company.Precheck(m); refused != nil {
		return nil, 0, 0, refused.Err()
	}

	e, err := h.entry(id, key)
	err = cmp.Or(err, h.checkWhole(id, key))
	if err == nil && e.Size() > 0 {
		value = make([]byte, e.Size())
		err = h.readValue(id, e.At, value)
	}
	return value, e.Kind, e.Version, err
}

// TimeLeft returns how long a key had left when the snapshot was taken, or 0 if it had no deadline.
func (h *Heap) TimeLeft(id message.CompanyID, key []byte) (time.Duration, error) {
	e, err := h.entry(id, key)
	return message.TimeLeft(e.Deadline(), uint64(h.Record.TakenMS)), err
}

// Keys lists up to limit keys that a company had in [from, before). more reports that there were others.
func (h *Heap) Keys(id message.CompanyID, from, before []byte, limit uint64) (rows []message.Row, more bool, err error) {
	scan := message.NewScan(message.ScanKeys, from, before, limit, 0)
	a, err := h.Scan(id, scan)
	if err != nil {
		return nil, false, err
	}
	page := a.ScanPage()
	rows, err = message.ParseScanRows(page.Mode, a.Data)
	return rows, page.More, err
}

// Scan answers a SCAN from the state that a company had. A reply to message.ScanValues includes the values.
func (h *Heap) Scan(id message.CompanyID, m *message.Message) (*message.Message, error) {
	m.Company = id
	if refused := company.Precheck(m); refused != nil {
		return refused, refused.Err()
	}

	items, _ := message.ParseItems(m.Data)                            // Precheck has found exactly one
	a := new(company.Result).Answer(m)                                // an empty, successful reply, which keytree.Scan fills in
	message.Set(a, message.ScanPage{NowMS: uint64(h.Record.TakenMS)}) // the keys' remaining times count from the snapshot's time

	// Run a company's own scan, on the snapshot's keys and memory. Its callbacks cannot return errors, so collect them here.
	var errKeys, errValues error
	source := keytree.Source{
		Range: func(from, before []byte, f func([]byte, keytree.Entry) bool) {
			errKeys = h.eachKey(id, from, before, func(key []byte, e keytree.Entry) bool {
				more := f(key, e) // may call Read
				return more && errValues == nil
			})
		},
		Read: func(at message.Addr, value []byte) {
			errValues = h.readValue(id, at, value)
		},
	}
	keytree.Scan(source, m, &items[0], a)
	if err := cmp.Or(errKeys, errValues, h.checkWhole(id, items[0].Key)); err != nil {
		return nil, err
	}
	return a, nil
}
