package signed

import (
	"crypto/sha256"

	"dmalloc/message"
)

// Mark is one signature of a certificate.
type Mark struct {
	By  message.PublicKey
	Sig Signature
}

// Certificate proves that a value was legitimately written with a tag (SIGNED3). The tag's Op is the epoch in which the
// certificate was issued.
type Certificate struct {
	Tag     message.Tag
	Digest  Digest // of the value
	Writer  Mark
	Permits []Mark
}

// statement reconstructs the statement that m signed.
func (c *Certificate) statement(id message.RegisterID, claim Claim, m Mark) Statement {
	return Statement{By: m.By, Claim: claim, Register: id, Epoch: c.Tag.Op, Tag: c.Tag, Seal: c.Digest, Sig: m.Sig}
}

func (c *Certificate) append(b []byte) []byte {
	b = append(appendTag(b, c.Tag), c.Digest[:]...)
	b = append(append(append(b, c.Writer.By[:]...), c.Writer.Sig[:]...), byte(len(c.Permits)))
	for i := range c.Permits {
		b = append(append(b, c.Permits[i].By[:]...), c.Permits[i].Sig[:]...)
	}
	return b
}

func (r *reader) certificate() Certificate {
	c := Certificate{Tag: r.tag(), Digest: r.digest(), Writer: Mark{r.key(), r.signature()}}
	n := int(r.take(1)[0])
	if n > maxPermits {
		r.rest, r.short = nil, true
		return c
	}
	for range n {
		c.Permits = append(c.Permits, Mark{r.key(), r.signature()})
	}
	return c
}

// seal returns the digest that a replica signs when it returns a record. It covers the certificate and the digest of the value
// sent, and is zero for a register that was never written.
func (c *Certificate) seal(value Digest) Digest {
	if c.Tag.IsZero() {
		return Digest{}
	}
	var buf [1024]byte
	return sha256.Sum256(append(c.append(buf[:0]), value[:]...))
}

// Record is a value with its certificate, as a replica stores it. The zero Record belongs to a register that was never written.
type Record struct {
	Certificate
	Value []byte
}

// Append adds the record's bytes to b.
func (r *Record) Append(b []byte) []byte { return append(r.Certificate.append(b), r.Value...) }

// ParseRecord is the inverse of Append. The value aliases b.
func ParseRecord(b []byte) (Record, error) {
	r := reader{rest: b}
	x := Record{Certificate: r.certificate(), Value: r.rest}
	if r.short {
		return Record{}, message.Errorf(message.InvalidArgument, "invalid signed register value of %d bytes: it does not start with a certificate", len(b))
	}
	return x, nil
}

// Overhead returns the size of an encoded record without its value, for the given number of replicas.
func Overhead(replicas int) int {
	return len((&Certificate{Permits: make([]Mark, Quorum(replicas))}).append(nil))
}
