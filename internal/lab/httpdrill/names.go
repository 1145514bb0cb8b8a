package httpdrill

import "net/http"

// expectName checks that a name leads to a block, or that it does not exist if the block is nil or freed (HTTPDRILL3).
func (s *session) expectName(name string, b *block) {
	a := s.call(to("GET /v1/allocations/{addr}", name), http.StatusOK, http.StatusBadRequest, http.StatusNotFound)
	if b == nil || b.freed {
		s.expect(a.status != http.StatusOK, "name %s resolves to %s, but it was removed or its allocation was freed", name, a.address())
		return
	}
	s.expect(a.address() == b.addr, "name %s should resolve to %s, but the lookup returned %s", name, b.addr, a)
}

// nameConflict uses a name as a lock. The malloc that lost must stay refused, and must not touch the blocks allocated since.
func nameConflict(s *session) {
	name := s.name + "-lock"
	holder := s.allocate(name)
	first := holder
	var bystander *block
	s.model = func() {
		s.expectName(name, holder)
		s.expectText(holder, bystander)
	}
	refused := s.change(mallocRequest(name), http.StatusConflict)
	found := s.change(to(routeMakeBlock, name).with(`{"size":%d}`, blockSize), http.StatusOK)
	bystander = s.allocate("")
	s.write(bystander)
	s.repeat(refused)
	s.verify()

	unlock := s.free(holder, name)
	s.repeat(found)
	s.repeat(refused)
	s.verify()

	holder = s.allocate(name)
	s.write(holder)
	s.repeat(unlock)
	s.repeat(first.malloc)
}

// nameLifetime frees named blocks in every way: in a transaction that aborts, in one that commits, and directly.
func nameLifetime(s *session) {
	name := s.name + "-freed"
	b := s.allocate(name)
	s.model = func() { s.expectName(name, b) }
	freeIf := func(word int) request {
		return to(routeTransact).with(`{"if":[{"address":"%s","word":%d}],"do":[{"free":{"address":"%s"}}]}`, b.wordAt(0), word, b.addr)
	}
	aborted := s.change(freeIf(1), http.StatusPreconditionFailed)
	s.verify()
	committed := s.change(freeIf(0), http.StatusOK)
	b.freed = b.freed || s.err == nil
	s.verify()

	b = s.allocate(name) // may get the same address
	s.repeat(aborted)
	s.repeat(committed)
	s.verify()
	freed := s.free(b, b.addr)
	s.verify()

	b = s.allocate(name)
	s.repeat(freed)
}

// renaming moves a name from one block to another, and repeats each step after the next.
func renaming(s *session) {
	name := s.name + "-moved"
	first, second := s.allocate(""), s.allocate("")
	var named *block
	s.model = func() { s.expectName(name, named) }
	setName := func(b *block, status int) *exchange {
		return s.change(to(routeSetName, name).with(`{"address":"%s"}`, b.addr), status)
	}
	set := setName(first, http.StatusOK)
	named = first
	taken := setName(second, http.StatusConflict)
	dropped := s.change(to(routeDropName, name), http.StatusNoContent)
	named = nil
	s.repeat(set)
	s.repeat(taken)
	s.verify()
	setName(second, http.StatusOK)
	named = second
	s.repeat(dropped)
}
