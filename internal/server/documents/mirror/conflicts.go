package mirror

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/client/copy"
	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	// ConflictSuffix is the suffix of the namespace that records conflicts. Its documents have the same IDs as those in conflict.
	ConflictSuffix = "-lost"

	maxConflicts = 100 // per document; the oldest are dropped
)

// recordConflict records loss, which is what was lost when local and remote edits of the document name conflicted. It appends an
// entry to the document of the same ID in the ConflictSuffix namespace, where users can find it. The entry's ID is a hash of the
// loss, so that it is never recorded twice.
func recordConflict(ctx context.Context, heap *client.Heap, name string, loss *copy.Loss) error {
	text, err := json.Marshal(loss)
	if err != nil {
		return err
	}
	sum := sha256.Sum256(text)
	body := message.JSON(struct {
		Time time.Time `json:"when"`
		*copy.Loss
	}{time.Now().UTC().Truncate(time.Second), loss})
	entry := client.DocumentEntry{ID: hex.EncodeToString(sum[:8]), Body: body}

	ns, id, _ := strings.Cut(name, "/")
	name = ns + ConflictSuffix + "/" + id
	ctx, cancel := wait.Within(ctx, txnTimeout)
	defer cancel()
	// Keep the newest records. If the document would then be too large, try again without any older record.
	for _, keep := range [...]int{maxConflicts - 1, 0} {
		d, _, err := heap.Document(ctx, name)
		if message.CodeOf(err) == message.Missing { // the namespace may be missing too
			d = &client.Document{}
			var directory *message.Directory
			directory, err = heap.Directory(ctx)
			if err == nil && directory.Table(ns+ConflictSuffix) == nil {
				_, err = heap.MakeNamespace(ctx, ns+ConflictSuffix, message.Pager{})
			}
		}
		if err != nil {
			return err
		}

		// One edit removes all but the newest keep records, and appends the new one.
		e := &client.DocumentEdit{}
		for i := range max(len(d.Entries)-keep, 0) {
			oldest := client.DocumentEntry{ID: d.Entries[i].ID}
			e.Changes = append(e.Changes, client.DocumentChange{Kind: client.DocumentRemove, Entry: oldest})
		}
		insert := client.DocumentChange{Kind: client.DocumentInsert, Index: document.End, Entry: entry}
		e.Changes = append(e.Changes, insert)

		_, err = heap.EditDocument(ctx, name, e, client.AnyVersion)
		code := message.CodeOf(err)
		canShrink := keep > 0 && len(d.Entries) > 0
		if err == nil || !canShrink {
			return err
		}
		if code == message.TooOld || code.HTTPStatus() >= 500 { // the size was not the cause
			return err
		}
	}
	return nil
}
