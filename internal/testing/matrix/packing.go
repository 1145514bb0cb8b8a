package matrix

import (
	"context"

	"dmalloc/message"
)

// widen makes a packed cluster, which fills its companies one after another, put one more company to use. Normally an overloaded
// leader requests that, but no load can overload one here, because computing takes no virtual time.
func widen(r *run) {
	to := r.directory().Widened + 1 // Widened counts the companies that have been put to use after the first
	r.operate("use another company", func(ctx context.Context) error {
		if r.directory().Widened == to { // an earlier attempt has succeeded
			return nil
		}
		m := message.New(message.WIDEN)
		m.Value = uint64(to)
		a, err := r.Nodes[r.running()[0]].Heap().RPC.Forward(ctx, 0, m) // to the directory
		if err != nil {
			return err
		}
		return a.Err()
	})
	r.pass(r.lasts())
}

// canWiden reports whether the cluster is packed and has an unused company. Widened+1 companies are in use, besides the
// directory.
func canWiden(d *message.Directory) bool {
	return d.Settings.Packed && d.Widened+2 < len(d.Companies)
}
