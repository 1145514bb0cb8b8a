package integration_test

import (
	"testing"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

func TestKeyedPutIsRecognizedWhileItsNamespaceIsDropped(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 1, testcluster.Companies(3))
		ctx, writer, dropper := t.Context(), c.Dial(0), c.Dial(0)
		testcluster.Must[message.Table](t)(writer.MakeNamespace(ctx, "todo", message.Pager{}))
		put := func(key byte) (client.Edited, error) {
			return writer.Idempotent(message.ClientID{key}).PutDocument(ctx, "todo/d", new(client.Document), client.AnyVersion)
		}
		first, repeated := testcluster.Must[client.Edited](t)(put(1)), false
		dropper.SetTrace(func(e client.Event) {
			if e.Message == nil || e.Message.Op != message.TABLEDROP || repeated {
				return
			}
			repeated = true
			if again, err := put(1); err != nil || again.Rev != first.Rev {
				t.Errorf("the repetition returned %+v, %v; want %+v", again, err, first)
			}
			if _, err := put(2); message.CodeOf(err) != message.Missing {
				t.Errorf("a new put returned %v", err)
			}
		})
		if err := dropper.DropNamespace(ctx, "todo"); err != nil || !repeated {
			t.Fatal(err, repeated)
		}
	})
}
