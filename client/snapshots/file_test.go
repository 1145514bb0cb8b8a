package snapshots

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/core/snapshots/past"
	"dmalloc/message"
)

// A load that runs out of time while the nodes copy the snapshot is a timeout, not an internal error.
func TestLoadTimesOutWaitingForCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		file := past.File{Record: message.SnapshotRecord{Companies: []message.CompanyID{1}}, Images: make([]image.Name, 1)}
		err := slowNodes{delay: time.Hour}.client().awaitReplication(ctx, file, nil)
		if message.CodeOf(err) != message.Timeout || !strings.Contains(err.Error(), "was loaded") {
			t.Errorf("got %s: %v; want a timeout that says that the snapshot was loaded", message.CodeOf(err), err)
		}
	})
}
