package directory

import (
	"dmalloc/internal/core/company"
	"dmalloc/internal/core/refusal"
	"dmalloc/message"
)

// CanSnap says whether the cluster's format has snapshots, for those who would send a large one before they learn it.
func CanSnap(d *message.Directory) error { return errorOf(lacks(d, "snapshots", withSnapshots)) }

// CanTransact says whether the cluster's format has transactions.
func CanTransact(d *message.Directory) error {
	return errorOf(lacks(d, "transactions", withTransactions))
}

// CanDeduplicate says whether the directory remembers its answers, which a change of it with a key relies on.
func CanDeduplicate(d *message.Directory) error {
	return errorOf(lacks(d, "idempotency keys for this request", withDedup))
}

// errorOf returns a refusal as an error with its display wording, or nil for success.
func errorOf(r company.Result) error {
	if r.Code == message.Done {
		return nil
	}
	return &message.Error{Code: r.Code, Text: refusal.Reword(r.Code, r.Text)}
}
