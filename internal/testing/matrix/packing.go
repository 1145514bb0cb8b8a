package matrix

import (
	"context"

	"dmalloc/message"
)

// widen puts another company to use, as an overloaded leader does. Load cannot cause that here: computing takes no virtual time.
func widen(r *run) {
	to := r.directory().Widened + 1
	r.operate("use another company", func(ctx context.Context) error {
		if r.directory().Widened == to { // an earlier attempt has succeeded
			return nil
		}
		m := message.New(message.WIDEN)
		m.Value = uint64(to)
		a, err := r.Nodes[r.running()[0]].Heap().Forward(ctx, 0, m)
		if err != nil {
			return err
		}
		return a.Err()
	})
	r.pass(r.lasts())
}

func canWiden(d *message.Directory) bool {
	return current(d) && d.Settings.Packed && d.Widened+2 < len(d.Companies)
}
