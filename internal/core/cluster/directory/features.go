package directory

import (
	"dmalloc/internal/core/company"
	"dmalloc/internal/core/refusal"
	"dmalloc/message"
)

// The functions whose names start with Can, here and in other files, let a caller check in advance whether the cluster's data
// format supports a feature.

// CanSnap returns an error if the cluster's format has no snapshots. It lets a client find out before it uploads a large one.
func CanSnap(d *message.Directory) error {
	return supports(d, "snapshots", rulesFor(d).snapshots)
}

// CanTransact returns an error if the cluster's format has no transactions.
func CanTransact(d *message.Directory) error {
	return supports(d, "transactions", rulesFor(d).tables)
}

// CanDeduplicate returns an error if the directory does not store its replies, which idempotency keys rely on.
func CanDeduplicate(d *message.Directory) error {
	return supports(d, "idempotency keys for this request", rulesFor(d).dedup)
}

// supports returns an error about a feature unless the cluster has a rule that came in the same format.
func supports(d *message.Directory, feature string, hasRule bool) error {
	if hasRule {
		return nil
	}
	return errorOf(lacks(d, feature))
}

// errorOf returns a refusal as an error with its display wording, or nil for success.
func errorOf(r company.Result) error {
	if r.Code == message.Done {
		return nil
	}
	return &message.Error{Code: r.Code, Text: refusal.Reword(r.Code, r.Text)}
}
