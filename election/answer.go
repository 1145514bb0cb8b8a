package election

import "dmalloc/message"

// Answer answers WHOISLEADER: with LEADER_OK, the leader in Final, its Term, and in Value for how many milliseconds nobody led
// before, or with LEADER_AGAIN while nobody is known to lead.
func (h *History) Answer(m *message.Message) *message.Message {
	a := m.Answer(message.Done, "")
	a.Op = message.LEADERAGAIN
	leader, term, ok := h.WhoIs(m.Company)
	if a.Term = term; ok {
		a.Op, a.Final, a.Value = message.LEADEROK, leader, uint64(h.companies[m.Company].current().GapMS)
	}
	return a
}
