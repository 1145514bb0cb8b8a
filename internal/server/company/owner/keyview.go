package owner

import (
	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// ViewKeys is [company.Company.ViewKeys] on the state that this replica has applied. r must not be a replica of the directory.
func (r *Replica) ViewKeys(x *message.Item) (view *company.KeyView, refused *company.Result) {
	if r.machine.alter(message.FoundByRead, func(m Machine) { view, refused = m.(*Heap).ViewKeys(x) }) != nil {
		return nil, &company.Result{Code: message.Retry, Text: r.machine.withdrawnText()}
	}
	return view, refused
}
