package web

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"dmalloc/internal/core/jsonsum"
	"dmalloc/message"
)

// A retry may spell its JSON differently, for example with the members in another order. It must still get the client ID of the
// first attempt, so that ID is derived from the JSON's meaning (package jsonsum).
//
// A cluster that was created before jsonsum.FirstFormat may have results from nodes that derived the ID from the bytes, and may
// still have such nodes. It therefore keeps that derivation. The directory stores the first attempt's identity under the ID of the
// meaning, and every attempt uses the stored one.

// JSON is an argument of Bind or BindKey that is JSON text. Make one with JSONText or JSONSum.
type JSON struct {
	text   []byte
	summed bool
}

// JSONText marks an argument as JSON. Where the ID is derived from the bytes, it includes the text itself.
func JSONText(text []byte) JSON { return JSON{text: text} }

// JSONSum marks an argument as JSON. Where the ID is derived from the bytes, it includes the text's SHA-256.
func JSONSum(text []byte) JSON { return JSON{text: text, summed: true} }

// keyIdentity is what all attempts of a keyed request have in common. The directory stores it as JSON.
type keyIdentity struct {
	Client []byte `json:"client"` // a message.ClientID
	Seed   []byte `json:"seed"`   // see Decoder.Seed
}

// Seed returns a hash of the last JSON argument of BindKey, or nil if the request has no key. It is the same in all attempts, so the
// request can derive new ids from it.
func (d *Decoder) Seed() []byte { return d.seed }

// identify returns the identity of a request with this key and these arguments.
func (c *Call) identify(key string, arguments []any) (keyIdentity, error) {
	const byMeaning, byBytes = true, false
	hasJSON := slices.ContainsFunc(arguments, func(a any) bool {
		j, ok := a.(JSON)
		return ok && len(j.text) > 0
	})
	switch {
	case c.s.cfg.FirstFormat >= jsonsum.FirstFormat:
		return c.deriveIdentity(key, arguments, byMeaning), nil
	case !hasJSON || c.basis != nil: // the purpose of a basis is to do without the directory
		return c.deriveIdentity(key, arguments, byBytes), nil
	}

	heap, err := c.heapWithID(c.deriveIdentity(key, arguments, byMeaning))
	if err != nil {
		return keyIdentity{}, err
	}
	own := c.deriveIdentity(key, arguments, byBytes)
	ctx, cancel := c.Context()
	defer cancel()
	return pinIn(ctx, heap, "spelling", func() (keyIdentity, error) { return own, nil })
}

// deriveIdentity hashes the key, the method, the path and the arguments.
func (c *Call) deriveIdentity(key string, arguments []any, byMeaning bool) (id keyIdentity) {
	h := sha256.New()
	for _, part := range append([]any{key, c.R.Method, c.R.URL.Path}, arguments...) {
		if j, ok := part.(JSON); ok {
			var seed jsonsum.Sum
			part, seed = j.forHash(byMeaning)
			id.Seed = seed[:]
		}
		fmt.Fprintf(h, "%q\n", fmt.Sprint(part))
	}
	id.Client = h.Sum(nil)[:len(message.ClientID{})]
	return id
}

// forHash returns what stands for the argument in a client ID, and its sum.
func (j JSON) forHash(byMeaning bool) (part any, sum jsonsum.Sum) {
	if byMeaning {
		sum = jsonsum.Of(j.text)
		return string(sum[:]), sum
	}

	sum = sha256.Sum256(j.text)
	if j.summed {
		return sum, sum
	}
	return string(j.text), sum
}
