package httpdrill

import (
	"net/http"
	"slices"

	"dmalloc/message"
)

// element is the part of a batch's result that identifies the outcome of one element.
type element struct {
	Error struct {
		Code string `json:"code,omitempty"`
	} `json:"error,omitzero"`
	Address string `json:"address,omitempty"`
	Version uint64 `json:"version,omitempty"`
	Data    []byte `json:"data,omitempty"`
}

// unsettled reports whether the element may or may not have been applied, so that its batch must be sent again.
func (e element) unsettled() bool {
	return slices.ContainsFunc([]message.Code{message.Timeout, message.Unavailable, message.Busy, message.Leased},
		func(c message.Code) bool { return e.Error.Code == c.String() })
}

// expectElements checks the outcome of each element. If the heap is full, it ends the round.
func (s *session) expectElements(r request, a reply, want ...message.Code) {
	got := a.fields.Results
	if s.err == nil && slices.ContainsFunc(got, func(e element) bool { return e.Error.Code == message.OutOfMemory.String() }) {
		s.w.count(func(f *Figures) { f.OutOfMemory++ })
		s.skip()
	}
	s.expect(slices.EqualFunc(got, want, func(e element, c message.Code) bool {
		return e.Error.Code == c.String() || e.Error.Code == "" && c == message.Done
	}), "%s returned %s; expected the outcomes %v", r, a, want)
}

// changeBatch is change for a batch.
func (s *session) changeBatch(r request, want ...message.Code) *exchange {
	x := s.change(r, http.StatusOK)
	s.expectElements(x.request, x.reply, want...)
	return x
}

// memoryBatches allocates, writes and frees in batches that have a failing element, and repeats each after later changes.
func memoryBatches(s *session) {
	const done = message.Done
	allocated := s.change(to(routeMallocBatch).with(`{"mallocs":[{"size":%d},{"size":0},{"size":%[1]d}]}`, blockSize), http.StatusOK)
	var blocks []*block
	for _, e := range allocated.fields.Results {
		if a, err := message.ParseAddr(e.Address); err == nil {
			blocks = append(blocks, s.adopt(a))
		}
	}
	if s.expectElements(allocated.request, allocated.reply, done, message.InvalidArgument, done); s.err != nil {
		return
	}
	a, b := blocks[0], blocks[1]
	a.text, b.text = s.unique(), s.unique()
	written := s.changeBatch(to(routeWriteBatch).with(
		`{"writes":[{"address":"%s","value":"overwritten"},{"address":1,"value":"x"},{"address":"%[1]s","value":%q},{"address":"%s","value":%q}]}`,
		a.textAt(), a.text, b.textAt(), b.text), done, message.NotAllocated, done, done)
	s.model = func() { s.expectText(a, b) }
	s.verify()

	s.write(b)
	s.repeat(written)
	s.repeat(allocated)
	read := to("POST /v1/batch/read").with(`{"reads":[{"address":"%s","size":%d},{"address":"%s","size":%d}]}`, a.textAt(), len(a.text), b.textAt(), len(b.text))
	got := s.call(read, http.StatusOK)
	if s.expectElements(read, got, done, done); s.err != nil {
		return
	}
	s.expect(string(got.fields.Results[0].Data) == a.text && string(got.fields.Results[1].Data) == b.text,
		"%s returned %s, but the last acknowledged writes were %q and %q", read, got, a.text, b.text)

	a.freed, b.freed = s.err == nil, s.err == nil
	freed := s.changeBatch(to(routeFreeBatch).with(`{"frees":[{"address":"%s"},{"address":1},{"address":"%s"}]}`, a.addr, b.addr), done, message.NotAllocated, done)
	next := s.allocate("") // it may reuse one of the addresses
	s.write(next)
	s.model = func() { s.expectText(next) }
	s.repeat(freed)
}

// tableBatches puts keys in order and under conditions (HTTPDRILL5), and repeats the batch after one of them has changed.
func tableBatches(s *session) {
	const done = message.Done
	name := s.name + "-batch"
	s.makeTable(name, numberTable)
	put := s.changeBatch(to(routePutBatch).with(
		`{"table":%q,"puts":[{"key":"a","value":1,"version":0},{"key":"b","value":2},{"key":"a","value":3,"version":0},{"key":"b","value":4},{"key":"c","value":5}]}`, name),
		done, done, message.Conflict, done, done)
	s.change(to(routePutValue, name, "c").with("6"), http.StatusOK)
	s.repeat(put)
	s.model = func() {
		s.expectValue(name, "a", "1")
		s.expectValue(name, "b", "4")
		s.expectValue(name, "c", "6")
	}
	get := to("POST /v1/batch/get").with(`{"table":%q,"gets":[{"key":"b"},{"key":"d"}]}`, name)
	got := s.call(get, http.StatusOK)
	if s.expectElements(get, got, done, message.Missing); s.err == nil {
		s.expect(got.fields.Results[0].Version == put.fields.Results[3].Version, "%s returned %s, but the puts returned %s", get, got, put.reply)
	}
}
