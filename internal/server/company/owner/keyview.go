package owner

import (
	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// ViewKeys is [company.Company.ViewKeys] on the state that this replica has applied. r must not be a replica of the directory.
func (r *Replica) ViewKeys(x *message.Item) (*company.KeyView, *company.Result) {
	r.machine.mu.Lock()
	defer r.machine.mu.Unlock()
	return r.machine.state.(*Heap).ViewKeys(x)
}
