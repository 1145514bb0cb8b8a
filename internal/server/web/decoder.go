package web

import (
	"bytes"
	"slices"
	"time"

	"dmalloc/message"
)

// decoder reads the arguments of a request. It keeps the first error, which becomes the response, so the order of the calls is the
// order of validation. After an error it neither reads the body nor contacts the cluster.
//
// The first access to a field reads the body and checks it against the route's fields. An absent field has the zero value. Strings
// are decoded in place, so read each field only once. On a route with its own body limit, the input may refer to the body, whose
// memory therefore stays reserved until releaseMemory or the end of the request.
type decoder struct {
	*call
	got     members // nil until the body is read
	backend Heap
	bound   bool
	err     error
}

// check records err unless there is an earlier error, and reports whether the request is still valid.
func (d *decoder) check(err error) bool {
	if d.err == nil {
		d.err = err
	}
	return d.err == nil
}

// valid reports whether there has been no error.
func (d *decoder) valid() bool { return d.err == nil }

// invalidf records an error with the code InvalidArgument.
func (d *decoder) invalidf(format string, args ...any) {
	d.check(message.Errorf(message.InvalidArgument, format, args...))
}

// bindKey binds the Idempotency-Key to these arguments instead of the whole input. Call it before resolve, so that a retry gets the
// address that the name had in the first attempt. The arguments of a released route must not change: a retry may reach a node of
// another version.
func (d *decoder) bindKey(arguments ...any) {
	if d.bound = true; d.valid() {
		d.backend, d.err = d.keyedHeap(arguments...)
	}
}

// resolve returns the address that an address or an allocation name stands for.
func (d *decoder) resolve(word string) (a message.Addr) {
	if d.valid() {
		a, d.err = d.resolveAddress(word)
	}
	return a
}

// queryNumber returns an integer parameter from least to most, or absent if it is not given.
func (d *decoder) queryNumber(name string, absent, least, most uint64) uint64 {
	n, err := d.number(name, absent, least, most)
	d.check(err)
	return n
}

// rawBody reads the whole body without parsing it.
func (d *decoder) rawBody() (b []byte) {
	if d.valid() {
		b, d.err = d.readBody()
	}
	return b
}

// noBody requires a body that is empty or {}.
func noBody(d *decoder) none {
	if d.valid() {
		b, err := d.readText()
		if d.check(err) && len(bytes.TrimSpace(b)) > 0 {
			_, d.err = parseMembers(b, nil)
		}
	}
	return none{}
}

// allowEmptyBody treats a request without a body as if it had sent {}.
func (d *decoder) allowEmptyBody() {
	if d.r.ContentLength == 0 {
		d.got = members{}
	}
}

// fields returns the raw JSON of the body's fields, or nil after an error.
func (d *decoder) fields() members {
	if d.valid() && d.got == nil {
		d.got, d.err = d.readFields()
	}
	if !d.valid() {
		return nil
	}
	return d.got
}

// has reports whether the body has a field.
func (d *decoder) has(name string) bool { return d.fields()[name] != nil }

// decodeField returns the result of read for one of the route's fields.
func decodeField[T any](d *decoder, name string, read func(*field, members) (T, error)) (v T) {
	f := &d.route.body[slices.IndexFunc(d.route.body, func(f field) bool { return f.name == name })]
	if d.has(name) {
		v, d.err = read(f, d.got)
	}
	return v
}

// uint returns a numeric field.
func (d *decoder) uint(name string) uint64 { return decodeField(d, name, (*field).uint) }

// text returns a copy of a string field.
func (d *decoder) text(name string) string { return string(decodeField(d, name, (*field).text)) }

// flag returns a Boolean field.
func (d *decoder) flag(name string) bool { return decodeField(d, name, (*field).bool) }

// duration returns a duration field from least to most.
func (d *decoder) duration(name string, least, most time.Duration) time.Duration {
	return decodeField(d, name, func(f *field, got members) (time.Duration, error) { return f.duration(got, least, most) })
}
