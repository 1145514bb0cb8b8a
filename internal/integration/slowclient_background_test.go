package integration_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// Each value takes longer to cross the link than a lock has for its renewal.
func TestLockOutlastsTransfersOnSlowLink(t *testing.T) {
	slow.Thorough(t)
	for _, route := range slowRoutes {
		t.Run(route.name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				ctx := t.Context()
				c := newSlowClient(t, route, megabit, 1)
				c.shell("kv table values text text")
				lock, err := c.conn.Lock(ctx, "leader", client.LockOptions{})
				check(t, err)

				values := client.TableOf[string, string](c.conn.Heap, "values")
				for range 3 {
					check(t, values.Put(ctx, "large", strings.Repeat("v", 990_000)))
					_, err := values.Get(ctx, "large")
					check(t, err)
				}
				if err := lock.Unlock(ctx); err != nil {
					t.Errorf("Unlock after the transfers = %v, want the lock still held", err)
				}
			})
		})
	}
}

// The document takes longer to cross the link than the timeout of a watch's read.
func TestDocumentWatchOnSlowLink(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := newSlowClient(t, directRoute, megabit, 1)
		c.shell("ns add pages")
		body := message.JSON(map[string]string{"text": strings.Repeat("v", 900_000)})
		page := &client.Document{Entries: []client.DocumentEntry{{ID: "only", Body: body}}}
		_, err := c.fast.PutDocument(t.Context(), "pages/large", page, client.AnyVersion)
		check(t, err)

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		arrived := errors.New("the document has arrived")
		err = c.conn.WatchDocuments(ctx, []client.Seen{{Name: "pages/large"}}, func(e client.DocumentEvent) error {
			if e.Kind == client.DocumentWhole {
				return arrived
			}
			return nil
		})
		if !errors.Is(err, arrived) {
			t.Errorf("the watch ended with %v, want it to deliver the document", err)
		}
	})
}
