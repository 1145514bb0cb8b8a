package election

import "dmalloc/message"

// Answer replies to WHOISLEADER. If a leader is known, the reply is LEADER_OK, with the leader in Final, its term in Term, and the
// length of the preceding leaderless gap in Value, in milliseconds. Otherwise it is LEADER_AGAIN.
func (h *History) Answer(m *message.Message) *message.Message {
	a := m.Answer(message.Done, "")
	a.Op = message.LEADERAGAIN

	leader, term, ok := h.WhoIs(m.Company)
	a.Term = term
	if ok {
		tenures := h.companies[m.Company].tenures
		a.Op = message.LEADEROK
		a.Final = leader
		a.Value = uint64(tenures[len(tenures)-1].GapMS)
	}
	return a
}
