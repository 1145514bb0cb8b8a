package matrix

import (
	"context"
	"errors"
	"strings"

	"dmalloc/client"
	"dmalloc/message"
)

// abandonDrop gives up a drop after its first marker, and kills nodes. The nodes must finish the drop.
func abandonDrop(r *run) {
	const name = "abandoned"
	r.operate("abandon a drop", func(ctx context.Context) error {
		if _, err := r.admin.ImportTable(ctx, name, strings.NewReader("key,value\na,1\nb,2\nc,3\nd,4\n"), client.ImportOptions{Create: true}); err != nil {
			return err
		}
		ctx, die := context.WithCancel(ctx)
		defer die()
		defer r.admin.SetTrace(nil)
		r.admin.SetTrace(func(e client.Event) {
			if e.Message != nil && e.Message.Op == message.SCAN {
				die()
			}
		})
		if err := r.admin.DropTable(ctx, name); message.CodeOf(err) != message.Canceled {
			return err
		}
		return nil
	})
	outage(kill)(r)
	r.await("wait for the nodes to finish the drop", func(context.Context) error {
		if r.directory().Table(name) != nil {
			return errors.New("the table still exists")
		}
		return nil
	})
}
