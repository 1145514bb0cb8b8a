package main

import (
	"strings"
	"testing"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/launcher"
	"dmalloc/message"
)

func TestHostLossWarning(t *testing.T) {
	here, alpha, beta := launcher.Host{Name: "localhost"}, launcher.Host{Name: "alpha.example"}, launcher.Host{Name: "beta.example"}
	for name, c := range map[string]struct {
		hosts []launcher.Host
		on    string // the hosts of the nodes: l, a, b
		want  string // "": nothing
	}{
		"one machine":             {[]launcher.Host{here}, "lll", ""},
		"one machine, two names":  {[]launcher.Host{here, {Name: "127.0.0.1"}}, "lll", ""},
		"all on the first":        {[]launcher.Host{here, alpha}, "lll", "all replicas are on this machine"},
		"all on another":          {[]launcher.Host{alpha, beta}, "aaa", "all replicas are on host alpha.example"},
		"two hosts":               {[]launcher.Host{here, alpha}, "lla", ""}, // `status` warns: see TestCannotLose
		"two hosts, each too big": {[]launcher.Host{alpha, beta}, "aabb", ""},
		"three hosts":             {[]launcher.Host{here, alpha, beta}, "lab", ""},
		"three hosts, one larger": {[]launcher.Host{here, alpha, beta}, "lllab", ""},
	} {
		var on []string
		for _, h := range c.on {
			on = append(on, map[rune]string{'l': "localhost", 'a': alpha.Name, 'b': beta.Name}[h])
		}
		d := ring.Plan(message.Settings{Nodes: len(on), Replicas: 3, Memory: 1 << 30}, on)
		if got := hostLossWarning(d, c.hosts); (got == "") != (c.want == "") || !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
	alone := ring.Plan(message.Settings{Nodes: 2, Replicas: 1, Memory: 1 << 30}, []string{"localhost", "localhost"})
	if got := hostLossWarning(alone, []launcher.Host{here, alpha}); got != "" {
		t.Errorf("with one copy there is nothing to spread, but: %s", got)
	}
}

func TestPageAddress(t *testing.T) {
	for _, c := range []struct{ http, certs, want string }{
		{"127.0.0.1:8000", "", "http://127.0.0.1:8000/"},
		{"0.0.0.0:8000", "", "http://localhost:8000/"},
		{"[::]:8000", "", "http://localhost:8000/"},
		{"alpha:8000", "keys", "https://alpha:8000/ (the browser needs a certificate: run `dmalloc certs keys --browser`)"},
	} {
		if got := pageAddress(c.http, launcher.Config{Certs: c.certs}); got != c.want {
			t.Errorf("%s: %s, want %s", c.http, got, c.want)
		}
	}
}
