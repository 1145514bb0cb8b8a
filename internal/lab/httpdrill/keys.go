package httpdrill

import (
	"maps"
	"net/http"
	"time"
)

// expiry checks that a retry neither restores an expired key nor gives a rewritten key its old deadline. Package keydrill checks
// when keys expire, because that depends on the injected clock faults.
func expiry(s *session) {
	const ttl, looks = 30 * time.Millisecond, 5
	name := s.name + "-expiring"
	s.makeTable(name, numberTable)
	put := func(key string, n int) request { return to(routePutValue, name, key).with("%d", n) }

	replaced := s.change(put("kept", 1).query("ttl="+ttl.String()), http.StatusOK)
	s.change(put("kept", 2), http.StatusOK)
	s.model = func() { s.expectValue(name, "kept", "2") }
	s.repeat(replaced)

	expiring := s.change(put("gone", 3).query("ttl="+ttl.String()), http.StatusOK)
	for i := 0; i < looks && s.err == nil; i++ { // under a slow clock the key stays for longer
		time.Sleep(ttl)
		if s.call(to(routeGetValue, name, "gone"), http.StatusOK, http.StatusNotFound).status == http.StatusNotFound {
			s.repeat(expiring)
			s.expectValue(name, "gone", "")
			return
		}
	}
}

// expectRows lists and counts the keys of a table that have a prefix.
func (s *session) expectRows(table, prefix string, want map[string]int) {
	var page struct {
		Keys []struct {
			Key   string
			Value int
		}
		Count int
	}
	list := to("GET /v1/tables/{name}", table)
	s.get(list.query("values=true&prefix="+prefix), &page)
	got := map[string]int{}
	for _, k := range page.Keys {
		got[k.Key] = k.Value
	}
	s.expect(maps.Equal(got, want), "table %s has the keys %v with the prefix %q, but the acknowledged changes should result in %v", table, got, prefix, want)
	s.get(list.query("count=true&prefix="+prefix), &page)
	s.expect(page.Count == len(want), "table %s counts %d keys with the prefix %q, but the acknowledged changes should leave %d", table, page.Count, prefix, len(want))
}

// importing imports a file, and copies the table through an export. A retry of the import must not undo a later change.
func importing(s *session) {
	name, copied := s.name+"-imported", s.name+"-copied"
	s.makeTable(name, numberTable)
	s.makeTable(copied, numberTable)
	imported := s.change(to(routeImport, name).with("key,value\na1,1\na2,2\nb1,3\nb2,4\n"), http.StatusOK)
	s.model = func() { s.expectRows(name, "a", map[string]int{"a1": 1, "a2": 2}) }
	s.verify()

	s.change(to(routeRemoveKey, name, "a1"), http.StatusNoContent)
	s.change(to(routePutValue, name, "a2").with("5").overwriting(), http.StatusOK)
	rows := map[string]int{"a2": 5, "b1": 3, "b2": 4}
	s.model = func() { s.expectRows(name, "", rows) }
	s.repeat(imported)

	format := []string{"csv", "jsonl"}[s.rng.IntN(2)]
	file := s.call(to("GET /v1/export/{name}", name).query("format="+format), http.StatusOK)
	s.change(to(routeImport, copied).with("%s", file.body), http.StatusOK)
	s.expectRows(copied, "", rows)
}
