package daemon

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dmalloc/certs"
	"dmalloc/message"
)

func TestCertificateErrorsHaveOneRemedy(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "certs")
	if err := certs.Make(dir, []string{"localhost"}, 2); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(filepath.Join(dir, "node-1.key"), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		dir  string
		id   message.NodeID
		want string
	}{
		{filepath.Join(dir, "nope"), 0, "nope does not exist; set --certs"},
		{t.TempDir(), 0, "ca.crt is missing"},
		{dir, 1, "chmod 600"},
		{dir, 3, "--renew --nodes 4"},
	} {
		var s standalone
		s.Node.Certs = c.dir
		_, err := s.certificate(c.id)
		if message.CodeOf(err) != message.InvalidArgument {
			t.Fatalf("%s: got %v", c.want, err)
		}
		if got := err.Error(); !strings.Contains(got, c.want) || strings.Count(got, ";") > 1 || strings.Contains(got, "certs.Load") {
			t.Errorf("got %q, want one remedy with %q", got, c.want)
		}
	}
}
