package httpdrill

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
)

const (
	routeGetValue = "GET /v1/tables/{name}/{key}"
	numberTable   = `{"keys":"text","type":"int"}`
)

// makeTable makes a table that is dropped at the end of the round.
func (s *session) makeTable(name, schema string) *exchange {
	x := s.change(to(routeMakeTable, name).with("%s", schema), http.StatusOK)
	s.atEnd(func() { s.change(to(routeDropTable, name), http.StatusNoContent) })
	return x
}

// expectValue checks a key's value. An empty one means that the key must not exist.
func (s *session) expectValue(table, key, want string) {
	if want == "" {
		s.call(to(routeGetValue, table, key), http.StatusNotFound)
		return
	}
	got := strings.TrimSpace(string(s.call(to(routeGetValue, table, key), http.StatusOK).body))
	s.expect(got == want, "key %s of table %s has the value %s, but the acknowledged changes should result in %s", key, table, excerpt(got), want)
}

// table puts and removes a key with and without conditions (HTTPDRILL5), and drops its table and makes it again.
func table(s *session) {
	name, value := s.name+"-table", ""
	s.makeTable(name, numberTable)
	s.model = func() { s.expectValue(name, "k", value) }
	put := func(n int) request { return to(routePutValue, name, "k").with("%d", n) }

	created := s.change(put(1).ifAbsent(), http.StatusOK)
	value = "1"
	exists := s.change(put(2).ifAbsent(), http.StatusPreconditionFailed)
	updated := s.change(put(3).ifMatch(created.etag).overwriting(), http.StatusOK)
	value = "3"
	s.change(put(4).ifMatch(created.etag), http.StatusPreconditionFailed)
	s.change(to(routeRemoveKey, name, "k").ifMatch(created.etag), http.StatusPreconditionFailed)
	s.verify()

	removed := s.change(to(routeRemoveKey, name, "k"), http.StatusNoContent)
	value = ""
	s.repeat(created)
	s.repeat(exists)
	s.repeat(updated)
	s.verify()

	s.change(put(6), http.StatusOK)
	value = "6"
	cleared := s.change(to(routeRemovePrefix, name).with(`{"prefix":"k"}`), http.StatusOK)
	value = ""
	s.verify()
	s.change(put(7), http.StatusOK)
	value = "7"
	s.repeat(cleared)

	dropped := s.change(to(routeDropTable, name), http.StatusNoContent)
	if s.err == nil { // in a round that ended early, the table still exists
		s.cleanups = nil
	}
	value = ""
	s.makeTable(name, numberTable)
	s.change(put(5), http.StatusOK)
	value = "5"
	s.repeat(removed)
	s.repeat(dropped)
}

// content stores a value under its hash. A repeat must not bring it back after it was removed.
func content(s *session) {
	name, text, value := s.name+"-files", s.unique(), ""
	key := fmt.Sprintf("%x", sha256.Sum256([]byte(text)))
	s.makeTable(name, `{"keys":"content","type":"bytes"}`)
	s.model = func() { s.expectValue(name, key, value) }
	stored := s.change(to(routePutContent, name).with("%s", text), http.StatusCreated)
	s.expect(stored.fields.Key == key, "%q was stored under the key %s, but its SHA-256 is %s", text, stored.fields.Key, key)
	value = text
	s.verify()
	s.change(to(routeRemoveKey, name, key), http.StatusNoContent)
	value = ""
	s.repeat(stored)
}

// counter increments one key from several sessions with If-Match. Exactly the acknowledged increments must count (HTTPDRILL5).
func counter(s *session) {
	name := s.name + "-counter"
	s.makeTable(name, numberTable)
	s.change(to(routePutValue, name, "n").with("0"), http.StatusOK)
	var acknowledged atomic.Int64
	increment := func(c *session) {
		for range 2 {
			var n int
			read := c.get(to(routeGetValue, name, "n"), &n)
			if c.change(to(routePutValue, name, "n").with("%d", n+1).ifMatch(read.etag).overwriting(), http.StatusOK, http.StatusPreconditionFailed).status == http.StatusOK {
				acknowledged.Add(1)
			}
		}
	}
	s.concurrently(increment, increment, increment)
	s.expectValue(name, "n", strconv.FormatInt(acknowledged.Load(), 10))
}

// increments adds to one key from several sessions. Each increment must count once, and a repeated change of the TTL must have no effect.
func increments(s *session) {
	name := s.name + "-increments"
	s.makeTable(name, numberTable)
	add := func(c *session) { c.repeat(c.change(to(routeIncrement, name, "n").with(`{"delta":2}`), http.StatusOK)) }
	s.concurrently(add, add, add)
	s.model = func() { s.expectValue(name, "n", "6") }
	s.verify()

	s.model = nil // the key may or may not have expired
	expired := s.change(to(routeExpire, name, "n").with(`{"ttl":"1ms"}`), http.StatusNoContent)
	s.change(to(routePutValue, name, "n").with("7"), http.StatusOK)
	s.model = func() { s.expectValue(name, "n", "7") }
	s.change(to(routePersist, name, "n"), http.StatusNoContent)
	s.repeat(expired)
	s.verify()
}

// listing moves a token from key to key, and so from company to company, in transactions. Another session lists the table
// meanwhile, and must always see exactly one key (HTTPDRILL4).
func listing(s *session) {
	const moves, maxListings = 6, 60
	name, at := s.name+"-token", 0
	s.makeTable(name, numberTable)
	s.change(to(routePutValue, name, at).with("1"), http.StatusOK)
	list := func(c *session) (keys []string) {
		var page struct{ Keys []struct{ Key string } }
		c.get(to("GET /v1/tables/{name}", name), &page)
		for _, k := range page.Keys {
			keys = append(keys, k.Key)
		}
		c.w.count(func(f *Figures) { f.Listings++ })
		c.expect(len(keys) == 1, "a listing of table %s shows the keys %v, but every transaction leaves exactly one key", name, keys)
		return keys
	}
	var finished atomic.Bool
	s.concurrently(func(c *session) {
		defer finished.Store(true)
		for at < moves && c.err == nil {
			c.change(to(routeTransact).with(`{"do":[{"remove":{"table":%q,"key":"%d"}},{"put":{"table":%[1]q,"key":"%[3]d","value":1}}]}`, name, at, at+1), http.StatusOK)
			if c.err == nil {
				at++
			}
		}
	}, func(c *session) {
		for n := 0; n < maxListings && !finished.Load() && c.err == nil; n++ {
			list(c)
		}
	})
	keys := list(s)
	s.expect(len(keys) == 1 && keys[0] == strconv.Itoa(at), "table %s has keys %v, but the acknowledged transactions should leave only key %d", name, keys, at)
}
