package web

import (
	"fmt"
	"strings"

	"dmalloc/client"
	"dmalloc/internal/core/document"
)

// documentETag is the ETag of a document. The hash alone would not do, because different documents can share it; no two share a
// version.
func documentETag(rev uint64, hash string) string { return fmt.Sprintf(`"%s-%d"`, hash, rev) }

// matchesDocument reports whether the value of If-Match or If-None-Match names a document. A bare hash counts only where it covers
// the whole content.
func matchesDocument(header string, d *client.Document, rev uint64) bool {
	hash := client.DocumentHash(d)
	return names(header, documentETag(rev, hash)) || names(header, `"`+hash+`"`) && document.HashCovers(d)
}

// mismatch explains why If-Match does not name a document.
func mismatch(match string, d *client.Document, rev uint64) string {
	hash := client.DocumentHash(d)
	why := "it has the ETag " + documentETag(rev, hash)
	if strings.Contains(match, `"`+hash+`"`) {
		why += " (its hash alone does not identify its content, so send the ETag)"
	}
	return why
}
