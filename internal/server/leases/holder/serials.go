package holder

import (
	"context"
	"sync"

	"dmalloc/message"
)

// The cache knows no serials, but an allocation cannot be freed while its pages are leased. So if the company confirms a handle
// during a lease, the handle is valid until that lease ends. The holder remembers such confirmations, and enters them into the
// Seen of later checks. From there on, a check of a serial is treated like that of a name (leasedSinceLookup).

// maxConfirmed bounds the confirmations. One that was dropped costs one more read.
const maxConfirmed = 1 << 16

// confirmedSerials has, for each check of a serial, the token of the last lease during which it held.
type confirmedSerials struct {
	mu     sync.RWMutex
	tokens map[serialKey]uint64
}

type serialKey struct {
	address message.Addr
	serial  uint64
}

// recall enters the confirmations into the checks of m.
func (s *confirmedSerials) recall(m *message.Message) {
	if !m.ChecksSerial() {
		return
	}
	s.mu.RLock()
	defer s.mu.RUnlock()

	checks := make([]message.NameCheck, len(m.NameChecks)) // a client in this process may share the original with its retries
	for i, check := range m.NameChecks {
		if check.Serial != 0 {
			check.Seen = s.tokens[serialKey{check.Address, check.Serial}]
		}
		checks[i] = check
	}
	m.NameChecks = checks
}

// remember records that the company has accepted the checks, no earlier than it granted the lease with this token.
func (s *confirmedSerials) remember(checks []message.NameCheck, token uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, check := range checks {
		if check.Serial == 0 {
			continue
		}
		if s.tokens == nil || len(s.tokens) >= maxConfirmed {
			s.tokens = map[serialKey]uint64{}
		}
		s.tokens[serialKey{check.Address, check.Serial}] = token
	}
}

// confirmSerials has the company confirm the serials of m for the lease with this token, unless it has done so. After a failure,
// m goes to the company, which checks them itself.
func (h *Holder) confirmSerials(ctx context.Context, m *message.Message, token uint64) {
	if !m.ChecksSerial() || token <= m.LookedUp() {
		return
	}

	if h.refuseStale(ctx, m) == nil {
		h.serials.remember(m.NameChecks, token)
		h.serials.recall(m)
	}
}

// refuseStale asks the company whether the name checks of m hold. It returns nil if they do, and otherwise the response to m.
func (h *Holder) refuseStale(ctx context.Context, m *message.Message) *message.Message {
	if len(m.NameChecks) == 0 {
		return nil
	}

	q := message.New(message.DUMP)
	q.Address = m.Address
	q.NameChecks = m.NameChecks
	a, err := h.forward(ctx, m.Company, q)
	switch {
	case err != nil:
		return h.unknownOutcome(m, err)
	case a.Status != message.Done:
		return relayResponse(m, a)
	}
	return nil
}
