package main

import (
	"context"
	"errors"
	"fmt"

	"dmalloc/client"
)

// keys writes and reads back 60 keys of the table t.
func keys(ctx context.Context, h *client.Heap) (any, error) {
	for i := range 60 {
		key := fmt.Sprint("k", i)
		row, err := h.TableGet(ctx, "t", key)
		if err == nil {
			_, err = h.TablePut(ctx, "t", key, row.Value, row.Version)
		}
		if err != nil {
			return nil, err
		}
	}
	return 60, nil
}

func list(ctx context.Context, h *client.Heap) (any, error) {
	rows, _, err := h.TableList(ctx, "t", "", 1000)
	return len(rows), err
}

// snapshot lists the keys in the newest snapshot.
func snapshot(ctx context.Context, h *client.Heap) (any, error) {
	all, err := h.Snapshots(ctx)
	if err != nil {
		return nil, err
	}
	past, err := h.Past(ctx, all[len(all)-1].ID)
	if err != nil {
		return nil, err
	}
	return list(client.WithPast(ctx, past), h)
}

// watch returns the kind of the first event about a document.
func watch(ctx context.Context, h *client.Heap) (kind any, err error) {
	done := errors.New("done")
	err = h.WatchDocuments(ctx, []client.Seen{{Name: "n/d", Sync: true}}, func(e client.DocumentEvent) error {
		kind = e.Kind
		return done
	})
	if errors.Is(err, done) {
		err = nil
	}
	return kind, err
}
