package web

import (
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"net/http/httptest"
	"strings"
	"testing"
)

// A body that does not match its checksum is refused, and nothing is written (WEB1, WEB8).
func TestChecksums(t *testing.T) {
	sha, old := sha256.Sum256([]byte("hello")), md5.Sum([]byte("hello"))
	b64 := base64.StdEncoding.EncodeToString
	for _, row := range []struct {
		header, body string
		status       int
		says         string
	}{
		{"Content-Digest: sha-256=:" + b64(sha[:]) + ":", "hello", 200, ""},
		{"Content-Digest: crc32c=:AAAA:, sha-256=:" + b64(sha[:]) + ":", "hello", 200, ""},
		{"Repr-Digest: sha-256=:" + b64(sha[:]) + ":", "hello", 200, ""},
		{"Digest: SHA-256=" + b64(sha[:]), "hello", 200, ""},
		{"Content-MD5: " + b64(old[:]), "hello", 200, ""},
		{"Content-Digest: sha-256=:" + b64(sha[:]) + ":", "hallo", 400, "corrupted in transit"},
		{"Digest: SHA-256=" + b64(sha[:]), "hello!", 400, "corrupted in transit"},
		{"Content-MD5: " + b64(old[:]), "hallo", 400, "corrupted in transit"},
		{"Content-Digest: sha-256=:AAAA:", "hello", 400, "is not a valid checksum"},
		{"Content-MD5: x", "hello", 400, "is not a valid checksum"},
		{"Content-Digest: crc32c=:AAAA:", "hello", 400, "use sha-256"},
	} {
		for _, known := range []bool{true, false} {
			s, h := newServer(t, nil)
			r := httptest.NewRequest("PUT", "http://127.0.0.1:8000/v1/memory/"+first, strings.NewReader(row.body))
			name, value, _ := strings.Cut(row.header, ": ")
			r.Header.Set(name, value)
			if !known {
				r.ContentLength = -1
			}
			w := httptest.NewRecorder()
			s.ServeHTTP(w, r)
			if w.Code != row.status || !strings.Contains(w.Body.String(), row.says) || (len(h.writes) > 0) != (w.Code == 200) {
				t.Errorf("%s of %q, length known: %v: %d %s, %d writes", row.header, row.body, known, w.Code, w.Body, len(h.writes))
			}
		}
	}
	s, h := newServer(t, nil)
	if w := ask(s, "POST", "/write", `{"addr":1,"value":"x"}`, "Content-Digest: sha-256=:"+b64(sha[:])+":"); w.Code != 400 || len(h.registers) != 0 {
		t.Errorf("a register: %d %s", w.Code, w.Body)
	}
	if w := ask(s, "PUT", "/v1/memory/"+first, "hello", "Repr-Digest: sha-256=:"+b64(sha[:])+":", "Content-Range: bytes 0-4/10"); w.Code != 400 || !strings.Contains(w.Body.String(), "Content-Digest") {
		t.Errorf("a part: %d %s", w.Code, w.Body)
	}
	// No piece of a long body is written.
	if w := ask(s, "POST", "/v1/malloc", `{"size":5242880}`); w.Code != 201 {
		t.Fatal(w.Body)
	}
	w := ask(s, "PUT", "/v1/memory/0x500000002000", strings.Repeat("x", 5<<20), "Content-Digest: sha-256=:"+b64(sha[:])+":")
	if w.Code != 400 || !strings.Contains(w.Body.String(), "does not match the checksum") || len(h.writes) != 0 {
		t.Errorf("%d %s, writes of %v", w.Code, w.Body, h.writes)
	}
}
