package mirror

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"slices"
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

// RecordConflict records loss, which is what was lost when local and remote edits of the document name conflicted. It appends an
// entry to the document of the same ID in the ConflictSuffix namespace, where users can find it. The entry's ID is a hash of the
// loss, so that it is never recorded twice.
func RecordConflict(ctx context.Context, heap *client.Heap, name string, loss *copy.Loss) error {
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
	ns = conflictNamespace(ns)
	name = ns + "/" + id
	ctx, cancel := wait.Within(ctx, txnTimeout)
	defer cancel()

	d, _, err := heap.Document(ctx, name)
	if message.CodeOf(err) == message.Missing { // the namespace may be missing too
		d = &client.Document{}
		var directory *message.Directory
		directory, err = heap.Directory(ctx)
		if err == nil && directory.Table(ns) == nil {
			_, err = heap.MakeNamespace(ctx, ns, message.Pager{})
		}
	}
	if err != nil {
		return err
	}
	if slices.ContainsFunc(d.Entries, func(old client.DocumentEntry) bool { return old.ID == entry.ID }) {
		return nil
	}

	// One edit removes the oldest records and appends the new one, so nothing is removed if the new one is refused.
	e := &client.DocumentEdit{}
	for _, old := range displacedRecords(d.Entries, entry) {
		removal := client.DocumentChange{Kind: client.DocumentRemove, Entry: client.DocumentEntry{ID: old.ID}}
		e.Changes = append(e.Changes, removal)
	}
	e.Changes = append(e.Changes, client.DocumentChange{Kind: client.DocumentInsert, Index: document.End, Entry: entry})
	_, err = heap.EditDocument(ctx, name, e, client.AnyVersion)
	return err
}

// conflictNamespace returns the namespace that records the conflicts of ns. If ns is too long to take the suffix, a hash
// replaces its end, so that namespaces with a common beginning do not share their records.
func conflictNamespace(ns string) string {
	if len(ns)+len(ConflictSuffix) <= message.MaxNameLen {
		return ns + ConflictSuffix
	}
	sum := sha256.Sum256([]byte(ns))
	end := "-" + hex.EncodeToString(sum[:4]) + ConflictSuffix
	return ns[:message.MaxNameLen-len(end)] + end
}

// displacedRecords returns the oldest records, which must be removed so that the document can also hold added.
func displacedRecords(records []client.DocumentEntry, added client.DocumentEntry) []client.DocumentEntry {
	const overhead = 2*document.MaxID + 16 // an upper bound for an entry's ID, sig and encoded lengths
	size := overhead + len(added.Body)
	for i, r := range slices.Backward(records) {
		size += overhead + len(r.Body)
		count := len(records) - i + 1 // r, the newer records, and added
		if count > maxConflicts || size > document.MaxContent {
			return records[:i+1]
		}
	}
	return nil
}
