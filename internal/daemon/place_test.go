package daemon

import (
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"dmalloc/message"
)

func TestParsePeers(t *testing.T) {
	for given, want := range map[string]string{
		"b:7000,a:7000":          "a:7000,b:7000",
		" Beta, alpha:07001 ,\n": "alpha:7001,beta:7000",
		"::1 [::2]:1":            "[::1]:7000,[::2]:1",
		"":                       "has 0 addresses",
		"a,A:7000":               "listed twice",
		"a:0":                    "other than 0",
		"0.0.0.0:7000":           "specify a host",
		"http://a:8000":          "expected HOST:PORT",
		"a:7000;b:7000":          "expected HOST:PORT",
		"fe80::1%eth0":           "[fe80::1%eth0]:7000",
		"::%]7":                  "expected HOST:PORT",
		"a:70000":                "expected HOST:PORT",
	} {
		peers, err := ParsePeers(given)
		if err == nil && strings.Join(peers, ",") != want || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, %v; want %q", given, peers, err, want)
		}
	}
}

// Nodes compare their lists as text, so the canonical form must be stable.
func FuzzParsePeers(f *testing.F) {
	f.Add("b:7000, A [::1]:1,10.0.0.1")
	f.Add("::%]7")
	f.Fuzz(func(t *testing.T, text string) {
		peers, err := ParsePeers(text)
		if err != nil {
			return
		}
		if again, err := ParsePeers(strings.Join(peers, ",")); err != nil || !slices.Equal(again, peers) {
			t.Fatalf("%q gives %q, and then %q, %v", text, peers, again, err)
		}
	})
}

func TestPlace(t *testing.T) {
	const elsewhere = "192.0.2.1:7000" // reserved for documentation; nothing is sent
	for _, c := range []struct {
		Config
		member bool
		want   string // listen, advertise and HTTP; or part of the error
	}{
		{Config{Peers: []string{"127.0.0.1:7001", elsewhere}}, false, "127.0.0.1:7001 127.0.0.1:7001 127.0.0.1:8001"},
		{Config{Peers: []string{"127.0.0.1:7001", elsewhere}, Listen: ":7001"}, false, ":7001 127.0.0.1:7001 127.0.0.1:8001"},
		{Config{Peers: []string{"127.0.0.1:7000", "127.0.0.1:7001"}}, false, "choose this node's with --listen"},
		{Config{Peers: []string{"127.0.0.1:7000", "127.0.0.1:7001"}, Listen: "127.0.0.1:7001", HTTP: ":80"}, false, "127.0.0.1:7001 127.0.0.1:7001 :80"},
		{Config{Peers: []string{"pod.example:7000"}, Advertise: "POD.example"}, false, ":7000 pod.example:7000 127.0.0.1:8000"},
		{Config{Peers: []string{elsewhere}, Advertise: elsewhere}, false, ":7000 192.0.2.1:7000 127.0.0.1:8000"},
		{Config{Peers: []string{elsewhere}}, false, "no entry of --peers"},
		{Config{Peers: []string{elsewhere}, Advertise: "other:7000"}, false, "is not in --peers"},
		{Config{Peers: []string{elsewhere}, Listen: "127.0.0.1:7000"}, true, "127.0.0.1:7000 127.0.0.1:7000 127.0.0.1:8000"},
		{Config{Join: []string{"127.0.0.1:7000"}}, false, "127.0.0.1:0 127.0.0.1:0 127.0.0.1:0"},
		{Config{Join: []string{"http://127.0.0.1:8000"}}, false, "127.0.0.1:0 127.0.0.1:0 127.0.0.1:0"},
		{Config{Join: []string{"127.0.0.1:7000"}, Listen: "0.0.0.0:7001"}, false, "also set --advertise"},
	} {
		s := &standalone{Process: Process{Log: slog.New(slog.DiscardHandler)}, Config: c.Config, me: membership{ID: message.NoNode}}
		if c.member {
			s.me.ID = 1
		}
		p, err := s.place(t.Context())
		if got := p.listen + " " + p.advertise + " " + p.http; err == nil && got != c.want || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v %v --listen %q --advertise %q: %s, %v; want %s", c.Peers, c.Join, c.Listen, c.Advertise, got, err, c.want)
		}
	}
}

func TestJoinerUsesTheFoundersNameForItsMachine(t *testing.T) {
	for own, want := range map[string]string{"192.0.2.2": "192.0.2.2", "192.0.2.3": ""} {
		isLocal := func(a netip.Addr) bool { return a.IsLoopback() || a.Unmap().String() == own }
		if got := ownHost(t.Context(), []string{"127.0.0.1", "192.0.2.1", "192.0.2.2"}, isLocal); got != want {
			t.Errorf("on %s: %q", own, got)
		}
	}
}
