package events

import "dmalloc/message"

// moves logs the moves of slots that have begun or ended between two directories. A slot is a part of a table's keys, which moves
// between companies as a whole.
func (r *Recorder) moves(old, now *message.Directory) {
	for i := range now.Tables {
		t := &now.Tables[i]
		was := old.Table(t.Name)
		if was == nil || was.ID != t.ID || t.SamePlacement(was) { // the table is new, or nothing has moved
			continue
		}

		// Log the completed moves: count the slots that have a new owner, for each pair of companies.
		type route struct{ from, to message.CompanyID }
		var routes []route // in the order of their first slot
		moved := map[route]int{}
		for slot := range t.SlotCount() {
			x := route{from: was.SlotOwner(slot), to: t.SlotOwner(slot)}
			if x.from == x.to {
				continue
			}
			moved[x]++
			if moved[x] == 1 {
				routes = append(routes, x)
			}
		}
		for _, x := range routes {
			r.log.Info("keys moved", "table", t.Name, "slots", moved[x], "from", x.from, "to", x.to)
		}

		// Log a move that has begun, or that has been canceled.
		switch m := t.Move; {
		case m == nil || m.Equal(was.Move): // nothing new
		case m.Cancelled:
			r.log.Warn("keys are moving back, because their new company is full",
				"table", t.Name, "slots", len(m.Slots), "from", m.To, "to", m.From)
		default:
			r.log.Info("keys are moving", "table", t.Name, "slots", len(m.Slots), "from", m.From, "to", m.To)
		}
	}
}
