package document

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"slices"
)

// The hash of a document covers the sigs of its entries, but not their ids and bodies. A sig that dmalloc generates therefore
// carries a checksum of both:
//
//	~  5 characters of nonce  6 characters of SHA-256 over nonce, id and body
//
// If an entry comes back with such a sig but other content, for example from a file that was edited by hand, the checksum
// reveals the change without the document's history, and Sign replaces the sig. Sigs that clients choose have another form, and
// are not checked.
const (
	sigMark   = '~'
	sigPrefix = 6 // the mark and the nonce
	sigLength = 12
)

// newSig generates a sig for e. The nonce comes from seed.
func newSig(e *Entry, seed string) string {
	sum := sha256.Sum256([]byte(seed))
	nonce := base64.RawURLEncoding.EncodeToString(sum[:6])[:sigPrefix-1]
	return withChecksum(string(sigMark)+nonce, e)
}

// withChecksum completes a sig: it appends the checksum of the prefix and of the entry's ID and body.
func withChecksum(prefix string, e *Entry) string {
	h := sha256.New()
	h.Write(appendText([]byte(prefix), e.ID))
	h.Write(normalBody(e.Body))
	return prefix + base64.RawURLEncoding.EncodeToString(h.Sum(nil)[:6])[:sigLength-sigPrefix]
}

// normalBody returns a body as the JSON reader would store it, so that a sig stays valid when its entry travels as JSON.
func normalBody(body json.RawMessage) []byte {
	if !json.Valid(body) {
		return body
	}
	w := newWalker(body)
	if normal := w.value(nil); w.err == nil {
		body = normal
	}
	if string(body) == "{}" {
		return nil
	}
	return body
}

func (e *Entry) hasGeneratedSig() bool { return len(e.Sig) == sigLength && e.Sig[0] == sigMark }

// verified reports whether the entry has the id and body for which its sig was generated.
func (e *Entry) verified() bool {
	return e.hasGeneratedSig() && withChecksum(e.Sig[:sigPrefix], e) == e.Sig
}

// HashCovers reports whether the hash of d depends on all of its content, so that a condition can use the hash in place of a
// version. That is not so if d has links: the hash omits Prev, and does not separate Head from Next. Nor is it so if an entry's
// sig has no valid checksum of its content.
func HashCovers(d *Document) bool {
	hasLinks := d.Head != "" || d.Next != "" || d.Prev != ""
	unverified := func(e Entry) bool { return !e.verified() }
	return !hasLinks && !slices.ContainsFunc(d.Entries, unverified)
}
