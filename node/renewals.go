package node

import (
	"sync"

	"dmalloc/internal/server/service"
	"dmalloc/message"
)

// maxRenewals limits the clients that renewals remembers for one company. Further ones are ignored until the next take.
const maxRenewals = 1 << 16

// renewals records the interactive transactions that have renewed their reservations (message.RenewableSeq). Its zero value is
// empty.
type renewals struct {
	mu      sync.Mutex // guards clients
	clients map[message.CompanyID]map[message.ClientID]bool
}

// add records that a client has renewed its reservations in company c.
func (r *renewals) add(c message.CompanyID, client message.ClientID) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.clients == nil {
		r.clients = map[message.CompanyID]map[message.ClientID]bool{}
	}
	if r.clients[c] == nil {
		r.clients[c] = map[message.ClientID]bool{}
	}
	if len(r.clients[c]) < maxRenewals {
		r.clients[c][client] = true
	}
}

// take returns the clients that have renewed their reservations in company c since the last call.
func (r *renewals) take(c message.CompanyID) map[message.ClientID]bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	renewed := r.clients[c]
	delete(r.clients, c)
	return renewed
}

// noteRenewal is the stage of LOOK that records a renewal, for resolveTransactions. A node that does not lead the company
// redirects the request, so it need not record it.
func (n *Node) noteRenewal(next service.Handler) service.Handler {
	return func(m *message.Message, reply service.Reply) {
		if m.Txn.Renewable() {
			if r := n.owners.Replica(m.Company); r != nil && r.Leads() {
				n.renewals.add(r.ID, m.Txn.Client)
			}
		}
		next(m, reply)
	}
}
