package directory

import (
	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// widen puts one more company of each set with the same owners to use. The request names the new count, so that leaders which are
// overloaded at the same time raise it only once.
func widen(d *message.Directory, to uint64) company.Result {
	if !d.Settings.Packed || to != uint64(d.Widened)+1 {
		return refuse(message.Stale, "the companies in use have changed since this request was planned; plan it again")
	}
	d.Widened++
	return company.Result{}
}
