package httpdrill

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"
	"time"
)

// tableCopy is what a client of a table's event stream keeps from one connection to the next.
type tableCopy struct {
	values   map[string]int
	versions map[string]uint64 // the latest of each key, also after its removal
	lastID   string
	ready    bool
}

// watching changes a table between the connections of a watcher, which resumes at a random node each time (HTTPDRILL7).
func watching(s *session) {
	name := s.name + "-watched"
	s.makeTable(name, numberTable)
	put := func(key string, n int) { s.change(to(routePutValue, name, key).with("%d", n), http.StatusOK) }
	c := &tableCopy{values: map[string]int{}, versions: map[string]uint64{}}

	put("in-a", 1)
	put("in-b", 2)
	put("out", 3)
	s.watchUntil(name, c, map[string]int{"in-a": 1, "in-b": 2})
	put("in-a", 4)
	s.change(to(routeRemoveKey, name, "in-b"), http.StatusNoContent)
	put("in-c", 5)
	s.watchUntil(name, c, map[string]int{"in-a": 4, "in-c": 5})
}

// watchUntil connects to random nodes until the copy has a state, which must be the table's current one.
func (s *session) watchUntil(table string, c *tableCopy, want map[string]int) {
	r := to("GET /v1/tables/{name}", table).query("watch=true&prefix=in-")
	for s.err == nil {
		if r.condition = [2]string{}; c.lastID != "" {
			r.condition = [2]string{"Last-Event-ID", c.lastID}
		}
		a := s.stream(s.anyNode(), r, func(kind, id, data string) bool {
			s.apply(c, kind, id, data)
			return s.err == nil && !(c.ready && maps.Equal(c.values, want))
		})
		s.note(r, a)
		if a.answered() {
			s.expectStatus(r, a, []int{http.StatusOK})
			s.w.count(func(f *Figures) { f.Watches++ })
			return
		}
		select {
		case <-time.After(retryPause):
		case <-s.ctx.Done():
			s.fail(CheckStuck, "a watcher of table %s has the keys %v instead of %v although no fault is active; last attempt: %s", table, c.values, want, a)
		}
	}
}

// apply updates the copy with one event.
func (s *session) apply(c *tableCopy, kind, id, data string) {
	var row struct {
		Key     string
		Value   int
		Version uint64
	}
	s.expect(json.Unmarshal([]byte(data), &row) == nil, "the %s event of a table watch has invalid data: %s", kind, excerpt(data))
	switch kind {
	case "reset":
		clear(c.values)
		c.ready = false
	case "ready":
		c.ready = true
	case "put":
		s.expect(row.Version >= c.versions[row.Key], "a watcher received version %d of key %s after version %d", row.Version, row.Key, c.versions[row.Key])
		c.values[row.Key], c.versions[row.Key] = row.Value, row.Version
	case "remove", "expire":
		delete(c.values, row.Key)
	}
	if id != "" {
		c.lastID = id
	}
}

// stream passes server-sent events to a function until that returns false. The reply is unanswered if the stream ended before.
func (s *session) stream(n Node, r request, receive func(kind, id, data string) bool) reply {
	ctx, cancel := context.WithTimeout(s.ctx, s.w.cfg.Timeout)
	defer cancel()
	a, err := s.w.open(ctx, n, r.path, r)
	if err != nil {
		return reply{node: n.ID, err: err}
	}
	defer a.Body.Close()
	if a.StatusCode != http.StatusOK {
		return readReply(n, a)
	}
	event, lines := map[string]string{}, bufio.NewScanner(a.Body)
	for lines.Scan() {
		if field, value, ok := strings.Cut(lines.Text(), ":"); ok {
			event[field] = strings.TrimPrefix(value, " ")
			continue
		}
		if data, ok := event["data"]; ok && !receive(event["event"], event["id"], data) {
			return reply{node: n.ID, status: a.StatusCode}
		}
		clear(event)
	}
	return reply{node: n.ID, err: fmt.Errorf("the event stream ended: %w", cmp.Or(lines.Err(), io.EOF))}
}
