package signed

import (
	"crypto/sha256"

	"dmalloc/message"
)

// Mark is one signature of a certificate, with the key that made it.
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

// statement reconstructs the statement that m signed. claim is Written for the writer's mark, and Permitted for a permit.
func (c *Certificate) statement(id message.RegisterID, claim Claim, m Mark) Statement {
	return Statement{
		By:       m.By,
		Claim:    claim,
		Register: id,
		Epoch:    c.Tag.Op,
		Tag:      c.Tag,
		Seal:     c.Digest,
		Sig:      m.Sig,
	}
}

// append appends the encoded certificate to b.
func (c *Certificate) append(b []byte) []byte {
	b = appendTag(b, c.Tag)
	b = append(b, c.Digest[:]...)
	b = append(b, c.Writer.By[:]...)
	b = append(b, c.Writer.Sig[:]...)

	b = append(b, byte(len(c.Permits)))
	for i := range c.Permits {
		b = append(b, c.Permits[i].By[:]...)
		b = append(b, c.Permits[i].Sig[:]...)
	}
	return b
}

// certificate is the inverse of Certificate.append.
func (r *reader) certificate() Certificate {
	var c Certificate
	c.Tag = r.tag()
	c.Digest = r.digest()
	c.Writer = r.mark()

	permits := int(r.uint8())
	if permits > maxPermits {
		// Make the whole parse fail, as it does for truncated input.
		r.rest = nil
		r.short = true
		return c
	}
	for range permits {
		c.Permits = append(c.Permits, r.mark())
	}
	return c
}

func (r *reader) mark() Mark {
	return Mark{By: r.key(), Sig: r.signature()}
}

// seal returns the digest that a replica signs when it returns a record. It covers the certificate and the argument value, which
// is the digest of the value that the replica sends. The seal is zero for a register that was never written.
func (c *Certificate) seal(value Digest) Digest {
	if c.Tag.IsZero() {
		return Digest{}
	}
	var buf [1024]byte
	b := c.append(buf[:0])
	b = append(b, value[:]...)
	return sha256.Sum256(b)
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
	certificate := r.certificate()
	if r.short {
		return Record{}, message.Errorf(message.InvalidArgument,
			"invalid signed register value of %d bytes: it does not start with a certificate", len(b))
	}
	return Record{Certificate: certificate, Value: r.rest}, nil
}

// Overhead returns the size of an encoded record without its value, for the given number of replicas.
func Overhead(replicas int) int {
	c := Certificate{Permits: make([]Mark, Quorum(replicas))}
	return len(c.append(nil))
}
