package translog

import (
	"encoding/base64"
	"errors"
	"slices"
	"strings"

	"golang.org/x/mod/sumdb/note"

	"dmalloc/message"
)

// maxSigned is the size limit of a signed checkpoint. c2sp.org/signed-note requires verifiers to accept 16 signatures, and a
// post-quantum signature has up to 5 kB. Package note reads up to 100 signatures.
const maxSigned = 128 << 10

// Sign returns a signed checkpoint: its three lines, an empty line, and the signature. An owner must sign only a root that it
// computed from the entries that it applied.
func Sign(c Checkpoint, k *Key) ([]byte, error) {
	return note.Sign(&note.Note{Text: c.Text()}, k)
}

// Gather merges the signatures of several copies of one checkpoint. It does not verify them; Keys.Check does.
func Gather(signed ...[]byte) ([]byte, error) {
	all := &note.Note{}
	for _, s := range signed {
		n, err := open(s, note.VerifierList()) // with no known keys, every signature ends up in UnverifiedSigs
		if err != nil {
			return nil, err
		}
		if all.Text != "" && all.Text != n.Text {
			return nil, corrupt("cannot merge the signatures of different checkpoints: %s and %s", message.Quote(all.Text), message.Quote(n.Text))
		}
		all.Text = n.Text
		all.UnverifiedSigs = append(all.UnverifiedSigs, n.UnverifiedSigs...)
	}

	slices.SortFunc(all.UnverifiedSigs, func(a, b note.Signature) int {
		return strings.Compare(signatureLine(a), signatureLine(b))
	})
	all.UnverifiedSigs = slices.Compact(all.UnverifiedSigs)
	return note.Sign(all) // without signers, this only encodes the note with the signatures that it has
}

// open reads a signed checkpoint by the rules of c2sp.org/signed-note. It ignores signatures of unknown keys, and it fails if any
// signature of a known key is wrong. The caller checks that enough known keys have signed.
func open(signed []byte, known note.Verifiers) (*note.Note, error) {
	if len(signed) > maxSigned {
		return nil, corrupt("the signed checkpoint is %s, but the limit is %s", message.SizeText(uint64(len(signed))), message.SizeText(maxSigned))
	}
	n, err := openNote(signed, known)
	if err != nil {
		return nil, err
	}

	// Package note skips the further signatures of a key that it has verified once, so check each skipped line by itself.
	seen := map[string]bool{}
	for _, s := range slices.Concat(n.Sigs, n.UnverifiedSigs) {
		seen[signatureLine(s)] = true
	}
	for l := range strings.Lines(string(signed[len(n.Text)+1:])) {
		if !seen[l] {
			if _, err := openNote([]byte(n.Text+"\n"+l), known); err != nil {
				return nil, err
			}
		}
	}

	// Package note accepts several spellings of one signature in base64. Allow only one, so that any change is detected
	// (TRANSLOG3).
	for _, s := range n.Sigs {
		if _, err := base64.StdEncoding.Strict().DecodeString(s.Base64); err != nil {
			return nil, corrupt("the signature of %s is not canonical base64", message.Quote(s.Name))
		}
	}
	return n, nil
}

// openNote is note.Open with errors for users. It accepts a note whose signers are all unknown.
func openNote(signed []byte, known note.Verifiers) (*note.Note, error) {
	n, err := note.Open(signed, known)
	var nobody *note.UnverifiedNoteError
	var invalid *note.InvalidSignatureError
	switch {
	case errors.As(err, &nobody):
		return nobody.Note, nil
	case errors.As(err, &invalid):
		return nil, corrupt("the signature of %s does not match the checkpoint: one of them was modified", invalid.Name)
	case err != nil:
		return nil, corrupt("cannot parse the checkpoint (%v): expected 3 lines, an empty line, and up to 100 signature lines that start with — and a name", err)
	}
	return n, nil
}

// signatureLine formats a signature as a line of a note.
func signatureLine(s note.Signature) string { return "— " + s.Name + " " + s.Base64 + "\n" }
