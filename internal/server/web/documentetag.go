package web

import (
	"fmt"

	"dmalloc/client"
	"dmalloc/internal/core/document"
)

// documentETag is the ETag of a document. The hash alone would not do, because different documents can share it; no two share a
// version.
func documentETag(rev uint64, hash string) string { return fmt.Sprintf(`"%s-%d"`, hash, rev) }

// documentResource returns what preconditions see of a document. Its bare hash counts as a tag only if it covers the whole content.
func documentResource(d *client.Document, rev uint64) resource {
	hash := client.DocumentHash(d)
	r := resource{kind: "document", version: rev, tags: []string{documentETag(rev, hash)}}
	if bare := `"` + hash + `"`; document.HashCovers(d) {
		r.tags = append(r.tags, bare)
	} else {
		r.ambiguous = bare
	}
	return r
}
