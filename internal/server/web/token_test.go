package web

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"dmalloc/message"
)

func tokenFile(t *testing.T, text string, mode os.FileMode) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "tokens")
	if err := os.WriteFile(path, []byte(text), mode); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestReadTokens(t *testing.T) {
	got, err := ReadTokens(tokenFile(t, "\ufeffone\r\n\n  two\t\nthree", 0o600)) // as Notepad saves it
	if err != nil || len(got) != 3 || string(got[1]) != string(digest("two")) || string(got[0]) != string(digest("one")) {
		t.Errorf("%x, %v", got, err)
	}
	for _, c := range []struct {
		path string
		code message.Code
		says string
	}{
		{filepath.Join(t.TempDir(), "none"), message.InvalidArgument, "does not exist"},
		{t.TempDir(), message.InvalidArgument, "is not a regular file"},
		{tokenFile(t, "one", 0o640), message.Forbidden, "mode 0640"},
		{tokenFile(t, "one", 0o604), message.Forbidden, "chmod 600"},
		{tokenFile(t, " \n\r\n", 0o600), message.InvalidArgument, "contains no token"},
		{tokenFile(t, "one\ntwo words\n", 0o600), message.InvalidArgument, `:2: invalid scope "words": expected documents:NAMESPACE`},
		{tokenFile(t, "one document:todo\n", 0o600), message.InvalidArgument, `:1: invalid scope "document:todo"`},
		{tokenFile(t, "one documents:\n", 0o600), message.InvalidArgument, "invalid scope"},
		{tokenFile(t, "one documents:to/do\n", 0o600), message.InvalidArgument, "invalid scope"},
		{tokenFile(t, "one documents:todo:write\n", 0o600), message.InvalidArgument, "invalid scope"},
		{tokenFile(t, "one documents:todo documents:*\n", 0o600), message.InvalidArgument, `invalid scope "documents:*"`},
		{tokenFile(t, "one ,\n", 0o600), message.InvalidArgument, ":1: the token is followed by a comma"},
		{tokenFile(t, "#\r\n# one\r\n  #two", 0o600), message.InvalidArgument, "contains no token"},
		{tokenFile(t, "one # documents:todo\n", 0o600), message.InvalidArgument, ":1: the token's only scope is in a comment"},
		{tokenFile(t, "one\r\n  documents:todo\r\n", 0o600), message.InvalidArgument, ":2: the first word looks like a scope"},
		{tokenFile(t, "one\ndocumnets:todo\n", 0o600), message.InvalidArgument, ":2: the first word looks like a scope"},
		{tokenFile(t, "one,documents:todo\n", 0o600), message.InvalidArgument, "looks like a scope"},
		{tokenFile(t, "one#documents:todo\n", 0o600), message.InvalidArgument, "looks like a scope"},
		{tokenFile(t, "one\u00a0documents:todo\n", 0o600), message.InvalidArgument, "visible ASCII"},
		{tokenFile(t, "one\n//old\n", 0o600), message.InvalidArgument, ":2: this line looks like a comment"},
		{tokenFile(t, ";old\n", 0o600), message.InvalidArgument, "looks like a comment"},
		{tokenFile(t, "one\n-----\n", 0o600), message.InvalidArgument, "looks like a comment"},
		// The limit falls between the token and its scope.
		{tokenFile(t, utf16LE(strings.Repeat("\n", maxTokenFile/2-4)+"one documents:todo"), 0o600), message.InvalidArgument, "larger than"},
		{tokenFile(t, "one documents:a\ntwo\none\n", 0o600), message.InvalidArgument, ":3: this token appears on an earlier line with different scopes"},
		{tokenFile(t, "h\xc3\xa4", 0o600), message.InvalidArgument, "visible ASCII"},
		{tokenFile(t, strings.Repeat("x\n", maxTokens+1), 0o600), message.InvalidArgument, ":1001: more than 1000"},
		{tokenFile(t, strings.Repeat("x", maxTokenFile+1), 0o600), message.InvalidArgument, "larger than"},
	} {
		if got, err := ReadTokens(c.path); got != nil || message.CodeOf(err) != c.code || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%x, %v; want %v that says %q", got, err, c.code, c.says)
		}
	}
}

func utf16LE(s string) string {
	b := []byte{0xff, 0xfe}
	for _, unit := range utf16.Encode([]rune(s)) {
		b = append(b, byte(unit), byte(unit>>8))
	}
	return string(b)
}

func TestTokenFileComments(t *testing.T) {
	const file = "#\n#revoked\n\t# für Zoë\npage#1 documents:todo # the web page\nadmin\t#Alice's laptop\n"
	want := [][]byte{append(digest("page#1"), "documents:todo"...), digest("admin")}
	crlf := strings.ReplaceAll(file, "\n", "\r\n")
	for name, text := range map[string]string{
		"LF": file, "CRLF": crlf, "CR": strings.ReplaceAll(file, "\n", "\r"), "byte-order mark": "\ufeff" + crlf,
		"UTF-16": utf16LE(crlf), "concatenated": "# first file\n\ufeff" + file, "Latin-1": "# f\xfcr\n" + file,
	} {
		path := tokenFile(t, text, 0o600)
		if got, err := ReadTokens(path); err != nil || !slices.EqualFunc(got, want, bytes.Equal) {
			t.Errorf("%s: ReadTokens = %q, %v", name, got, err)
		}
		if got, err := UnscopedToken(path); got != "admin" {
			t.Errorf("%s: UnscopedToken = %q, %v", name, got, err)
		}
	}
}

// WEB7: without a token, a caller learns only that the process is alive.
func TestTokens(t *testing.T) {
	s, h := newServer(t, func(c *Config) {
		c.Tokens = [][]byte{digest("first"), digest("second")}
		c.Debug = true
	})
	for _, path := range []string{"/v1", "/v1/nodes", "/metrics", "/readyz", "/status/", "/openapi.json", "/debug/pprof/cmdline", "/nosuch", "/page/", "/page/page.html", "/v1/picture", "/healthz/", "//healthz", "/v1/malloc"} {
		for _, header := range []string{"", "Bearer", "Bearer ", "Bearer third", "Bearer firs", "Bearer first second", "Bearer FIRST", "Basic first", "first", "Bearer" + "first",
			"Bearer " + string(digest("first"))} {
			var headers []string
			if header != "" {
				headers = append(headers, "Authorization: "+header)
			}
			w := ask(s, "GET", path, "", headers...)
			if code, text := refusal(t, w); w.Code != 401 || code != "unauthorized" || !strings.Contains(text, "Authorization: Bearer") || w.Header().Get("WWW-Authenticate") != "Bearer" {
				t.Errorf("%s with %q: %d %s", path, header, w.Code, w.Body)
			} else if missing := strings.Contains(text, "needs a token"); missing != (header == "") {
				t.Errorf("%s with %q confuses a wrong token with a missing one: %s", path, header, text)
			}
		}
	}
	if w := ask(s, "GET", "/v1/nodes", "", "Authorization: Bearer first", "Authorization: Bearer first"); w.Code != 401 {
		t.Errorf("two headers: %d", w.Code)
	}
	before := len(h.writes)
	if w := ask(s, "PUT", "/v1/memory/"+first, "hello"); w.Code != 401 || len(h.writes) != before {
		t.Errorf("a write without a token: %d, %v", w.Code, h.writes)
	}
	for _, good := range []string{"Bearer first", "bearer second", "BEARER  second"} {
		if w := ask(s, "GET", "/v1/nodes", "", "Authorization: "+good); w.Code != 200 {
			t.Errorf("%s: %d %s", good, w.Code, w.Body)
		}
	}
	if w := ask(s, "PATCH", "/v1/malloc", "", "Authorization: Bearer first"); w.Code != 405 || w.Header().Get("Allow") == "" {
		t.Errorf("with a token: %d", w.Code)
	}
	for _, method := range []string{"GET", "HEAD"} {
		for _, path := range []string{"/healthz", "/", "/page/page.css", "/page/page.js"} {
			if w := ask(s, method, path, ""); w.Code != 200 {
				t.Errorf("%s %s: %d", method, path, w.Code)
			}
		}
	}
	if w := ask(s, "GET", "/healthz", "", "Host: evil.example"); w.Code != 403 { // WEB5 comes first
		t.Errorf("another site: %d", w.Code)
	}
	if _, err := New(Config{Heap: h, Tokens: [][]byte{[]byte("first")}}); message.CodeOf(err) != message.InvalidArgument {
		t.Errorf("a token that is no digest: %v", err)
	}
}

// For any file and header, only the first word of a line authenticates, and only a line without a scope grants full access.
func FuzzTokens(f *testing.F) {
	f.Add([]byte("one\ntwo\n"), "Bearer two")
	f.Add([]byte("one two"), "Bearer one")
	f.Add([]byte("\r\n one\t\r\n"), "bearer one")
	f.Add([]byte("one documents:a, documents:b:read\ntwo"), "bearer one")
	f.Add([]byte("\xff\n"), "Bearer \xff")
	f.Add([]byte("#one\ntwo # three"), "Bearer #one")
	f.Add([]byte("#one\rtwo # three"), "Bearer two")
	f.Add([]byte("one role:read-only\ntwo\trole:read-write # a\n"), "Bearer one")
	f.Add([]byte("one ,role:read-write,\r\n"), "Bearer one")
	f.Add([]byte("one role:admin\none"), "Bearer one")
	s, _ := newServer(f, nil)
	f.Fuzz(func(t *testing.T, file []byte, header string) {
		tokens, err := parseTokens("tokens", file)
		if err != nil {
			return
		}
		if len(tokens) == 0 || len(tokens) > maxTokens {
			t.Fatalf("%d tokens", len(tokens))
		}
		if err = s.SetTokens(tokens); err != nil {
			t.Fatalf("%q is read, and not taken: %v", file, err)
		}
		status := ask(s, "GET", "/v1/nodes", "", "Authorization: "+header).Code
		scheme, token, _ := strings.Cut(header, " ")
		token = strings.Trim(token, " ")
		want, admin := 401, false
		for line := range strings.FieldsFuncSeq(string(file), func(r rune) bool { return r == '\n' || r == '\r' }) {
			words := strings.FieldsFunc(strings.TrimPrefix(line, "\ufeff"), func(r rune) bool { return r == ' ' || r == '\t' })
			if i := slices.IndexFunc(words, func(w string) bool { return w[0] == '#' }); i >= 0 {
				words = words[:i]
			}
			if len(words) == 0 || words[0] != token || !strings.EqualFold(scheme, "bearer") {
				continue
			}
			rest := strings.Trim(strings.Join(words[1:], ","), ",")
			if want, admin = 200, rest == "" || rest == "role:admin"; !admin && rest != "role:read-only" && rest != "role:read-write" {
				want = 403
			}
		}
		if code := ask(s, "POST", "/v1/nodes", "{", "Authorization: "+header).Code; admin == (code == 401 || code == 403) {
			t.Fatalf("with %q, %q gets %d on a route for admin", file, header, code)
		}
		if status != want {
			t.Fatalf("with %q, %q gets %d, not %d", file, header, status, want)
		}
	})
}
