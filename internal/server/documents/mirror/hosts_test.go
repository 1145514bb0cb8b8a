package mirror

import (
	"maps"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"strings"
	"sync"
	"testing"

	"dmalloc/message"
)

func TestParseHost(t *testing.T) {
	for address, want := range map[string]string{
		"hq.example:8000": "hq.example:8000", "HQ.example:80": "hq.example:80", "127.0.0.1:8000": "127.0.0.1:8000", "[::1]:8000": "[::1]:8000",
		"hq.example": "", ":8000": "", "http://hq.example:8000": "", "*:80": "", "": "", "a@b:80": "", "hq.example:": "",
	} {
		h, err := ParseHost(address)
		if h.Address != want || (err == nil) != (want != "") {
			t.Errorf("%q is %q, %v", address, h.Address, err)
		}
	}
}

// MIRROR3: a namespace is served only if all its hosts are on the allowlist.
func TestJudge(t *testing.T) {
	hosts := []message.PagerHost{{Address: "hq.example:8000"}, {Address: "hq.example:443", Token: "t"}}
	for options, want := range map[string]message.Code{
		`{"url":"http://hq.example:8000"}`:                            message.Done,
		`{"url":"http://HQ.example:8000/, https://hq.example"}`:       message.Done,
		`{"url":"http://hq.example:8000","namespace":"x"}`:            message.Done,
		`{"url":"http://hq.example:8001"}`:                            message.Forbidden,
		`{"url":"http://hq.example"}`:                                 message.Forbidden,
		`{"url":"http://hq.example:8000,http://169.254.169.254"}`:     message.Forbidden,
		`{"url":"http://localhost:8000"}`:                             message.Forbidden,
		`{"url":"http://hq.example:8000@other"}`:                      message.InvalidArgument,
		`{"url":"http://me:pw@hq.example:8000"}`:                      message.InvalidArgument,
		`{"url":"http://hq.example:8000/admin?x=1"}`:                  message.InvalidArgument,
		`{"url":"file:///etc/passwd"}`:                                message.InvalidArgument,
		`{"url":"http://hq.example:8000","namespace":"../x"}`:         message.InvalidArgument,
		`{"url":"http://hq.example:8000","token_file":"/etc/passwd"}`: message.InvalidArgument,
		`{}`: message.InvalidArgument, `[]`: message.InvalidArgument, ``: message.InvalidArgument,
	} {
		err := CheckAllowed(&message.Pager{Kind: "remote", Options: []byte(options)}, hosts)
		if message.CodeOf(err) != want {
			t.Errorf("%s: %v, not %s", options, err, want)
		}
		if want == message.Forbidden && !strings.Contains(err.Error(), "--pager-hosts") {
			t.Errorf("%s: %v does not say what to do", options, err)
		}
	}
	if err := CheckAllowed(&message.Pager{Kind: "cluster"}, nil); err != nil {
		t.Error(err)
	}
}

// MIRROR3: neither a redirect nor a host name leads a node to another address.
func TestRestrictedClient(t *testing.T) {
	called := false
	other := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { called = true }))
	defer other.Close()
	s := httptest.NewServer(http.RedirectHandler(other.URL, http.StatusTemporaryRedirect))
	defer s.Close()
	u, err := url.Parse(s.URL)
	if err != nil {
		t.Fatal(err)
	}
	c := restrictedClient(map[string]string{addressOf(u): ""}, nil)
	a, err := c.Get(s.URL)
	if err != nil || a.StatusCode != http.StatusTemporaryRedirect {
		t.Fatalf("a redirect: %v %v", a, err)
	}
	a.Body.Close()
	if _, err := c.Get(other.URL); err == nil || called {
		t.Errorf("another host was called: %v", err)
	}
	for ip, bad := range map[string]bool{"127.0.0.1": true, "::1": true, "169.254.169.254": true, "fe80::1": true, "0.0.0.0": true, "::ffff:127.0.0.1": true, "224.0.0.1": true, "10.0.0.1": false, "192.0.2.1": false} {
		if err := rejectLocalAddress("hq.example", netip.MustParseAddr(ip)); (err != nil) != bad {
			t.Errorf("a name that leads to %s: %v", ip, err)
		}
	}
}

// MIRROR5: a mirror that fails over presents each host's own token, and none to a host that has none.
func TestEachHostGetsItsOwnToken(t *testing.T) {
	var mu sync.Mutex
	var hosts []message.PagerHost
	var urls []string
	got := map[string]string{}
	for _, token := range []string{"a", "", "b"} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			mu.Lock()
			defer mu.Unlock()
			got[token] = r.Header.Get("Authorization")
			w.WriteHeader(http.StatusServiceUnavailable)
		}))
		defer s.Close()
		hosts, urls = append(hosts, message.PagerHost{Address: s.Listener.Addr().String(), Token: token}), append(urls, s.URL)
	}
	cfg := &Config{Hosts: hosts}
	cfg.Table = message.Table{Name: "todo", Pager: &message.Pager{Kind: "remote", Options: message.JSON(map[string]string{"url": strings.Join(urls, ",")})}}
	u, err := newUpstream(cfg)
	if err != nil {
		t.Fatal(err)
	}
	for range hosts {
		if _, _, err := u.Documents(t.Context(), "todo", "", 1); err == nil {
			t.Fatal("an unavailable host listed documents")
		}
	}
	mu.Lock()
	defer mu.Unlock()
	if want := map[string]string{"a": "Bearer a", "": "", "b": "Bearer b"}; !maps.Equal(got, want) {
		t.Errorf("the hosts received %q, want %q", got, want)
	}
}
