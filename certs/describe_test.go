package certs

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dmalloc/message"
)

func TestDescribe(t *testing.T) {
	dir := makeTestCerts(t, 3, "heap.example")
	if err := os.Chmod(filepath.Join(dir, "node-1.key"), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(filepath.Join(dir, "node-2.key")); err != nil {
		t.Fatal(err)
	}
	lines, err := describeAt(dir, monday.AddDate(0, 0, 300))
	if err != nil {
		t.Fatal(err)
	}
	want := []string{
		"ca.crt        dmalloc authority ........  valid until 2040-07-01 (3353 days); ca.key is also in this directory (nodes do not need it)",
		"launcher.crt  launcher                    valid until 2031-07-01 (65 days); for localhost, heap.example, 127.0.0.1, ::1",
		"client.crt    client                      valid until 2031-07-01 (65 days)",
		"node-0.crt    node 0                      valid until 2031-07-01 (65 days); for localhost, heap.example, 127.0.0.1, ::1",
		"node-1.crt    node 1                      UNUSABLE: DIR/node-1.key is a private key that other users can read (mode 0644); run chmod 600 DIR/node-1.key, and replace the key if it may have been exposed",
		"node-2.crt    node 2                      valid until 2031-07-01 (65 days); its key is not in this directory",
	}
	if len(lines) != len(want) {
		t.Fatalf("%d lines:\n%s", len(lines), strings.Join(lines, "\n"))
	}
	lines[0] = lines[0][:32] + "........" + lines[0][40:]
	for i, l := range lines {
		if l = strings.ReplaceAll(l, dir, "DIR"); l != want[i] {
			t.Errorf("line %d\n%s\nwant\n%s", i, l, want[i])
		}
	}
	lines, err = describeAt(dir, monday.AddDate(2, 0, 0))
	if err != nil || !strings.Contains(lines[3], "UNUSABLE") || !strings.Contains(lines[3], "expired on 2031-07-01") {
		t.Errorf("%v %v", lines, err)
	}
	_, err = Describe(t.TempDir())
	expectError(t, err, message.InvalidArgument, "ca.crt is missing", "certs.Describe")
}
