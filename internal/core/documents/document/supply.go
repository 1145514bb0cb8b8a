package document

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
)

// SignByContent is Sign with ids and sigs that depend only on the entries. A source that supplies the same content twice gets
// the same hash, even if it has no ids or versions of its own.
func SignByContent(d *Document) *Document {
	x := *d
	x.Entries = slices.Clone(d.Entries)

	// An ID is a hash of the body. Equal bodies get the suffixes -2, -3 and so on, until the ID is unused.
	taken := byID(d)
	copies := map[string]int{}
	for i := range x.Entries {
		for e := &x.Entries[i]; e.ID == ""; {
			sum := sha256.Sum256(normalBody(e.Body))
			id := fmt.Sprintf("%x", sum[:8])
			copies[id]++
			if copies[id] > 1 {
				id += "-" + strconv.Itoa(copies[id])
			}
			if taken[id] == nil {
				e.ID = id
			}
		}
	}

	for i := range x.Entries {
		// The nonce is derived from the body too, which makes a collision of two sigs unlikely.
		if e := &x.Entries[i]; e.Sig == "" { // a generated sig is a nonce, followed by a checksum of the entry
			e.Sig = newSig(e, string(normalBody(e.Body)))
		}
	}
	return Sign(&x, nil, nil) // replaces outdated sigs; every entry has an ID and a sig by now, so Sign draws none
}

// KeepSigs adjusts the sigs of the signed document d, so that they differ from those in was exactly where the entries differ. An
// unchanged entry gets its old sig back, and a changed one that still has its old sig gets a new one. was may be nil.
//
// There is one exception: if a client has replaced one sig of its own choice with another, the entry counts as changed.
func KeepSigs(d, was *Document) *Document {
	x := *d
	old := byID(was)
	x.Entries = slices.Clone(d.Entries)
	for i := range x.Entries {
		e := &x.Entries[i]
		o := old[e.ID]
		if o == nil {
			continue
		}
		changedByClient := e.Sig != o.Sig && !e.hasGeneratedSig() && !o.hasGeneratedSig()
		if !changedByClient && sameBody(o.Body, e.Body) {
			*e = *o
		}
	}
	return markEdited(&x, was) // gives new sigs to the entries whose body has changed under the old one
}
