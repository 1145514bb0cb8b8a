package httpdrill

import (
	"net/http"
	"slices"
)

// emptyJob is the smallest WebAssembly module that can run as a job: it exports one page of memory and a function run that returns.
const emptyJob = "\x00asm\x01\x00\x00\x00" +
	"\x01\x04\x01\x60\x00\x00" + // types: () -> ()
	"\x03\x02\x01\x00" + // functions: one of that type
	"\x05\x03\x01\x00\x01" + // memories: one page
	"\x07\x10\x02\x03run\x00\x00\x06memory\x02\x00" + // exports
	"\x0a\x04\x01\x02\x00\x0b" // code: end

// jobs adds a module, runs it, removes it and adds it again.
func jobs(s *session) {
	b, added := s.allocate(""), false
	add := func() *exchange {
		x := s.change(to(routeAddJob, s.name).with("%s", emptyJob), http.StatusOK)
		added = added || s.err == nil
		return x
	}
	drop := func() *exchange {
		added = added && s.err != nil
		return s.change(to(routeDropJob, s.name), http.StatusNoContent)
	}
	s.atEnd(func() {
		if added {
			drop()
		}
	})
	s.model = func() {
		var list struct{ Jobs []struct{ Name string } }
		s.get(to("GET /v1/jobs"), &list)
		listed := slices.ContainsFunc(list.Jobs, func(j struct{ Name string }) bool { return j.Name == s.name })
		s.expect(listed == added, "job %s is listed: %t; expected from the acknowledged changes: %t", s.name, listed, added)
	}
	first := add()
	s.call(to(routeRunJob).with(`{"job":%q,"addresses":["%s"]}`, s.name, b.addr), http.StatusOK)
	dropped := drop()
	s.repeat(first)
	s.verify()
	add()
	s.repeat(dropped)
}
