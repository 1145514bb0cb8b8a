package httpdrill

import (
	"net/http"
	"strconv"
)

// durableState is what a session keeps in the cluster from one round to the next. The other scenarios remove their objects within
// seconds, so they would miss a change that is lost by a later fault.
type durableState struct {
	block   *block // named
	value   string // of a key in the workload's table
	entries []string
}

func (s *session) durableName() string { return s.name + "-durable" }

// durability checks what its last round left, and replaces it.
func durability(s *session) {
	d := &s.durable
	s.model = s.expectDurable
	s.verify()
	if d.block == nil {
		if x := s.change(mallocRequest(s.durableName()), http.StatusCreated); s.err == nil {
			d.block = &block{addr: x.address()}
		} else {
			return
		}
	}
	s.write(d.block)
	value := strconv.FormatUint(s.counter, 10)
	if s.change(to(routePutValue, s.w.table(), s.name).with("%s", value), http.StatusOK); s.err == nil {
		d.value = value
	}
	if s.change(putDocument(s.w.namespace(), s.name, value), http.StatusOK); s.err == nil {
		d.entries = []string{value}
	}
	s.model = nil
}

func (s *session) expectDurable() {
	s.expectName(s.durableName(), s.durable.block)
	s.expectText(s.durable.block)
	s.expectValue(s.w.table(), s.name, s.durable.value)
	s.expectEntries(s.w.namespace(), s.name, s.durable.entries)
}

// endDurability checks the state for the last time and frees the block. The workload drops the table and the namespace.
func endDurability(s *session) {
	if b := s.durable.block; b != nil {
		s.atEnd(func() { s.free(b, b.addr) })
		s.expectDurable()
	}
}
