package web

import (
	"bytes"
	"slices"
	"time"

	"dmalloc/internal/server/web/internal/input"
	"dmalloc/message"
)

// Decoder reads the arguments of a request. It keeps the first error, which becomes the response, so the order of the calls is the
// order of validation. After an error it neither reads the body nor contacts the cluster.
//
// The first access to a field reads the body and checks it against the route's fields. An absent field has the zero value. Strings
// are decoded in place, so read each field only once. On a route with its own body limit, the input may refer to the body, whose
// memory therefore stays reserved until ReleaseMemory or the end of the request.
type Decoder struct {
	*Call
	got     input.Members // nil until the body is read
	backend Heap          // the heap that the handler gets
	bound   bool          // BindKey was called
	seed    []byte        // see Seed
	err     error         // the first error
}

// Check records err unless there is an earlier error, and reports whether the request is still valid.
func (d *Decoder) Check(err error) bool {
	if d.err == nil {
		d.err = err
	}
	return d.err == nil
}

// Valid reports whether there has been no error.
func (d *Decoder) Valid() bool { return d.err == nil }

// Invalidf records an error with the code InvalidArgument.
func (d *Decoder) Invalidf(format string, args ...any) {
	d.Check(message.Errorf(message.InvalidArgument, format, args...))
}

// BindKey chooses the arguments that identify a keyed request. Without a call, Handle uses the whole decoded input. Call it
// before Resolve, so that a retry gets the address that the name had in the first attempt. The arguments of a route must not
// change once it is in a release, because a retry may reach a node of another version. Pass JSON text as a [JSON].
func (d *Decoder) BindKey(arguments ...any) {
	d.bound = true
	if d.Valid() {
		d.backend, d.seed, d.err = d.bindHeap(arguments)
	}
}

// Resolve returns the address that an address or an allocation name stands for.
func (d *Decoder) Resolve(word string) (a message.Addr) {
	if d.Valid() {
		a, d.err = d.ResolveAddress(word)
	}
	return a
}

// QueryNumber returns the value of an integer parameter of the query, which must be from least to most. If the parameter is
// missing, it returns the argument absent.
func (d *Decoder) QueryNumber(name string, absent, least, most uint64) uint64 {
	n, err := d.Number(name, absent, least, most)
	d.Check(err)
	return n
}

// RawBody reads the whole body without parsing it.
func (d *Decoder) RawBody() (b []byte) {
	if d.Valid() {
		b, d.err = d.readBody()
	}
	return b
}

// NoBody requires a body that is empty or {}.
func NoBody(d *Decoder) None {
	if d.Valid() {
		b, err := d.ReadText()
		if d.Check(err) && len(bytes.TrimSpace(b)) > 0 {
			_, d.err = input.ParseMembers(b, nil) // with no fields, it accepts only {}
		}
	}
	return None{}
}

// AllowEmptyBody treats a request without a body as if it had sent {}.
func (d *Decoder) AllowEmptyBody() {
	if d.R.ContentLength == 0 {
		d.got = input.Members{}
	}
}

// Fields returns the raw JSON of the body's fields, or nil after an error.
func (d *Decoder) Fields() input.Members {
	if d.Valid() && d.got == nil {
		d.got, d.err = d.ReadFields()
	}
	if !d.Valid() {
		return nil
	}
	return d.got
}

// Has reports whether the body has a field.
func (d *Decoder) Has(name string) bool { return d.Fields()[name] != nil }

// DecodeField returns the result of read for one of the route's fields, or the zero value if the body lacks it. name must be in
// the route's Body.
func DecodeField[T any](d *Decoder, name string, read func(*input.Field, input.Members) (T, error)) (v T) {
	i := slices.IndexFunc(d.Route.Body, func(f input.Field) bool { return f.Name == name })
	f := &d.Route.Body[i]
	if d.Has(name) {
		v, d.err = read(f, d.got)
	}
	return v
}

// Uint returns a numeric field.
func (d *Decoder) Uint(name string) uint64 { return DecodeField(d, name, (*input.Field).Uint) }

// Text returns a copy of a string field.
func (d *Decoder) Text(name string) string { return string(DecodeField(d, name, (*input.Field).Text)) }

// Flag returns a Boolean field.
func (d *Decoder) Flag(name string) bool { return DecodeField(d, name, (*input.Field).Bool) }

// Duration returns a duration field from least to most.
func (d *Decoder) Duration(name string, least, most time.Duration) time.Duration {
	return DecodeField(d, name, func(f *input.Field, got input.Members) (time.Duration, error) {
		return f.Duration(got, least, most)
	})
}
