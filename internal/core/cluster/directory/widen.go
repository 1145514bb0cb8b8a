package directory

import (
	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// widen applies WIDEN. In a packed cluster, only the first of the companies on the same hosts take new data
// (see package packing), and WIDEN raises their number by one. The request names the new value of Widened, so that several
// leaders that are overloaded at the same time raise it only once.
func widen(d *message.Directory, to uint64) company.Result {
	if !d.Settings.Packed || to != uint64(d.Widened)+1 {
		return refuse(message.Stale, "the companies in use have changed since this request was planned; plan it again")
	}
	d.Widened++
	return company.Result{}
}
