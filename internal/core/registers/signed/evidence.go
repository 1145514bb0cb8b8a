package signed

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"

	"dmalloc/internal/core/text"
	"dmalloc/message"
)

// Evidence proves that a replica has lied (SIGNED9). It contains only digests, never a register's value. There are two kinds:
//
//   - A rollback: the replica acknowledged a tag (Earlier), and later returned an older one (Answer).
//   - A forgery: the replica signed a reply (Answer) whose record is invalid. Earlier is then zero.
type Evidence struct {
	Cluster string
	Member  message.Member // the alleged owner of the key Answer.By
	Answer  Statement      // the replica's reply to a read; its Claim is Shown

	Earlier Statement // a Stored statement with a greater tag; zero for a forged record
	Salt    Nonce     // Answer's nonce is derived from Salt and Earlier, which proves that Answer came later

	Certificate Certificate // for a forged record: the certificate that Answer's seal covers
	Value       Digest      // for a forged record: the value digest that the seal covers
}

// nonceAfter returns a nonce that cannot be known before s has been signed. A reply that covers this nonce was therefore signed
// after s.
func nonceAfter(s *Statement, salt Nonce) Nonce {
	b := append([]byte("after"), s.Sig[:]...)
	b = append(b, salt[:]...)
	return sha256.Sum256(b)
}

// whyForged returns what is provably wrong with a record that a replica returned, or "" if nothing is. s is the replica's
// statement, c is the record's certificate, and value is the digest of the bytes that came with it.
//
// It checks the signatures, but not whether their keys belong to the register's replicas. That would need the directory, and
// evidence must be verifiable without one (SIGNED9).
func (t *Trust) whyForged(s *Statement, c *Certificate, value Digest) string {
	switch {
	case c.Tag != s.Tag:
		return "the certificate is for a different tag"
	case c.Digest != value && t.Without != CheckValues: // Without is set only in simulations
		return "the bytes differ from those that the writer signed"
	}
	return t.checkSignatures(s.Register, c)
}

// Proves describes the misbehavior of the holder of the key Answer.By. It returns an error if the evidence is invalid. It needs
// no directory, and so cannot tell whose key that is.
func (e *Evidence) Proves(verify Verifier) (string, error) {
	return e.proves(&Trust{Cluster: e.Cluster, Verify: verify})
}

// Convicts is like Proves, but also checks that the key belongs to the accused member of this cluster.
func (t *Trust) Convicts(e *Evidence) (string, error) {
	owner, known := t.members[e.Answer.By]
	if !known || owner != e.Member || e.Cluster != t.Cluster {
		return "", invalidEvidence("the key does not belong to member %s of this cluster", e.Member)
	}
	return e.proves(t)
}

// proves verifies evidence of either kind, and describes the misbehavior.
func (e *Evidence) proves(t *Trust) (string, error) {
	if e.Answer.Claim != Shown || !t.signed(e.Answer) {
		return "", invalidEvidence("the reply is not signed by the accused node")
	}
	isForgery := e.Earlier == (Statement{})
	if isForgery {
		return e.provesForgery(t)
	}
	return e.provesRollback(t)
}

// provesForgery verifies that Answer covers a record, and that the record is invalid.
func (e *Evidence) provesForgery(t *Trust) (string, error) {
	answer := &e.Answer
	why := t.whyForged(answer, &e.Certificate, e.Value)
	switch {
	case answer.Tag.IsZero() || e.Certificate.seal(e.Value) != answer.Seal: // a reply with the zero tag covers no record
		return "", invalidEvidence("the record is not the one that the accused node signed")
	case why == "":
		return "", invalidEvidence("the record is valid")
	}
	return fmt.Sprintf("it returned a forged value of %s: %s", answer.Register, why), nil
}

// provesRollback verifies that Answer came after Earlier, and yet has a lower tag.
func (e *Evidence) provesRollback(t *Trust) (string, error) {
	answer, earlier := &e.Answer, &e.Earlier
	if earlier.Claim != Stored || earlier.By != answer.By || !t.signed(*earlier) {
		return "", invalidEvidence("the earlier reply is not signed by the accused node")
	}

	// The epochs must be equal, because a correct node deletes a register in an epoch in which it is no longer a replica.
	related := earlier.Register == answer.Register && earlier.Epoch == answer.Epoch
	if !related || answer.Tag.Compare(earlier.Tag) >= 0 {
		return "", invalidEvidence("the two replies do not contradict each other")
	}

	ordered := nonceAfter(earlier, e.Salt) == answer.Nonce
	if !ordered && t.Without != ChainNonces {
		return "", invalidEvidence("the order of the two replies cannot be established")
	}

	shown := "tag " + answer.Tag.String()
	if answer.Tag.IsZero() {
		shown = "no value"
	}
	return fmt.Sprintf("it acknowledged tag %s of %s, and later returned %s", earlier.Tag, answer.Register, shown), nil
}

func invalidEvidence(format string, args ...any) error {
	return message.Errorf(message.Corrupt, "invalid evidence: "+format, args...)
}

// evidenceKind identifies an evidence file and its format version.
const evidenceKind = "dmalloc evidence 1"

// evidenceJSON is the encoding of Evidence in files, and in the message REGLIARS.
type evidenceJSON struct {
	Kind    string `json:"kind"`
	Cluster string `json:"cluster"`
	message.Member
	Answer  []byte `json:"answer"`
	Earlier []byte `json:"earlier,omitempty"` // followed by the salt
	Record  []byte `json:"record,omitempty"`  // the certificate, and the digest of the value
}

// IsEvidence reports whether a file that starts with begin claims to be evidence.
func IsEvidence(begin []byte) bool {
	isObject := bytes.HasPrefix(bytes.TrimSpace(begin), []byte("{"))
	return isObject && bytes.Contains(begin, []byte(`"dmalloc evidence `))
}

// MarshalJSON implements json.Marshaler.
func (e Evidence) MarshalJSON() ([]byte, error) {
	j := evidenceJSON{
		Kind:    evidenceKind,
		Cluster: e.Cluster,
		Member:  e.Member,
		Answer:  e.Answer.append(nil),
	}
	isForgery := e.Earlier == (Statement{})
	if isForgery {
		j.Record = append(e.Certificate.append(nil), e.Value[:]...)
	} else {
		j.Earlier = append(e.Earlier.append(nil), e.Salt[:]...)
	}
	return json.Marshal(j)
}

// UnmarshalJSON implements json.Unmarshaler.
func (e *Evidence) UnmarshalJSON(b []byte) error {
	var j evidenceJSON
	if err := text.UnmarshalJSON(b, &j); err != nil {
		return message.Errorf(message.Corrupt, "the evidence file is corrupt: %v", err)
	}
	if j.Kind != evidenceKind {
		return message.Errorf(message.Unsupported,
			"the file has the format %s, but this dmalloc reads %q; use the version of dmalloc that wrote it",
			message.Quote(j.Kind), evidenceKind)
	}

	answer := reader{rest: j.Answer}
	proof := reader{rest: append(j.Earlier, j.Record...)} // a valid file has only one of the two
	*e = Evidence{Cluster: j.Cluster, Member: j.Member, Answer: answer.statement()}
	if len(j.Earlier) > 0 {
		e.Earlier = proof.statement()
		e.Salt = proof.nonce()
	} else {
		e.Certificate = proof.certificate()
		e.Value = proof.digest()
	}

	tooShort := answer.short || proof.short // a reader sets short when it runs out of input
	tooLong := len(answer.rest)+len(proof.rest) > 0
	if tooShort || tooLong {
		return message.Errorf(message.Corrupt, "the evidence file is corrupt: its replies have the wrong size")
	}
	return nil
}
