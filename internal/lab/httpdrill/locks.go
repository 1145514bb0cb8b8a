package httpdrill

import (
	"net/http"
	"strconv"
)

// longTTL outlasts every round, also under a wrong clock.
const longTTL = "24h"

// locks passes a lock from one holder to the next. Nothing that the first holder sends or repeats afterwards may have an effect.
func locks(s *session) {
	name, table := s.name+"-lock", s.name+"-fenced"
	s.makeTable(table, numberTable)
	token, value := "", "" // the holder's, or "" if the lock is free; of the key that the lock protects
	s.model = func() {
		s.expectValue(table, "k", value)
		if token == "" {
			s.call(to("GET /v1/locks/{lock}", name), http.StatusNotFound)
			return
		}
		got := s.call(to("GET /v1/locks/{lock}", name), http.StatusOK).fields.Token
		s.expect(got == token, "lock %s is held with token %s, but the acknowledged requests should leave it with token %s", name, got, token)
	}
	acquire := to(routeAcquireLock, name).with(`{"ttl":%q}`, longTTL)
	renew := func(token string) request {
		return to(routeRenewLock, name).with(`{"token":%q,"ttl":%q}`, token, longTTL).overwriting()
	}
	release := func(token string) request { return to(routeReleaseLock, name).query("token=" + token) }
	write := func(token string, n int) request {
		return to(routeTransact).with(`{"if":[{"lock":%q,"token":%q}],"do":[{"put":{"table":%q,"key":"k","value":%d}}]}`, name, token, table, n)
	}
	s.atEnd(func() {
		if token != "" {
			s.change(release(token), http.StatusNoContent)
		}
	})

	first := s.change(acquire, http.StatusOK)
	token = first.fields.Token
	refused := s.change(acquire, http.StatusConflict)
	renewed := s.change(renew(token), http.StatusOK)
	s.change(write(token, 1), http.StatusOK)
	value = "1"
	s.verify()

	released := s.change(release(token), http.StatusNoContent)
	if s.err != nil {
		return
	}
	token = ""
	s.repeat(first)
	s.repeat(refused)
	s.repeat(renewed)
	s.verify()

	token = s.change(acquire, http.StatusOK).fields.Token
	old := first.fields.Token
	before, _ := strconv.ParseUint(old, 10, 64)
	after, _ := strconv.ParseUint(token, 10, 64)
	s.expect(after > before, "lock %s was granted with token %s after token %s", name, token, old)
	s.repeat(released)
	s.change(renew(old), http.StatusConflict)
	s.change(release(old), http.StatusConflict)
	s.change(write(old, 2), http.StatusPreconditionFailed)
}
