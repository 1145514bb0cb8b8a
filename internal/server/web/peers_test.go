package web

import (
	"net/http/httptest"
	"testing"

	"dmalloc/message"
)

func TestPeersOfPages(t *testing.T) {
	s, _ := newServer(t, nil)
	node := func(id message.NodeID, host, http string) message.Node {
		return message.Node{ID: id, Host: host, HTTP: http}
	}
	s.cfg.Node = 0
	here := []message.Node{node(0, "localhost", "127.0.0.1:8000"), node(1, "localhost", "127.0.0.1:8001")}
	wide := []message.Node{node(0, "alpha", "0.0.0.0:8000"), node(1, "alpha", "[::]:8001"), node(2, "beta", "0.0.0.0:8000"), node(3, "gamma", "10.0.0.3:8000"), node(4, "gamma", "")}
	for _, c := range []struct {
		name, host, origin string
		nodes              []message.Node
		want               bool
	}{
		{"another port", "127.0.0.1:8001", "http://127.0.0.1:8000", here, true},
		{"another name of this machine", "127.0.0.1:8001", "http://localhost:8000", here, true},
		{"a port without a node", "127.0.0.1:8001", "http://127.0.0.1:8002", here, false},
		{"a stranger with a node's port", "127.0.0.1:8001", "http://evil.example:8000", here, false},
		{"a stranger's address with a node's port", "127.0.0.1:8001", "http://10.6.6.6:8000", here, false},
		{"another scheme", "127.0.0.1:8001", "https://127.0.0.1:8000", here, false},
		{"no site", "127.0.0.1:8001", "null", here, false},
		{"listens everywhere", "alpha.example:8000", "http://alpha.example:8001", wide, true},
		{"on another host", "alpha.example:8000", "http://beta:8000", wide, true},
		{"at its own address", "alpha.example:8000", "http://10.0.0.3:8000", wide, true},
		{"a stranger beside them", "alpha.example:8000", "http://evil.example:8001", wide, false},
	} {
		s.peers.keep(&message.Directory{Nodes: c.nodes})
		r := httptest.NewRequest("GET", "http://"+c.host+"/", nil)
		if got := s.isPeerOrigin(r, c.origin); got != c.want {
			t.Errorf("%s: %v", c.name, got)
		}
	}
}

// keep fixes the cached directory for the rest of a test.
func (p *peers) keep(d *message.Directory) {
	p.directory, p.read = d, p.read.AddDate(9999, 0, 0)
}
