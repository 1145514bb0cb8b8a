//go:build long

package integration_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// The rows are long, so that the file is about as large as the messages.
func TestSlowClientImportsAndExports(t *testing.T) {
	for _, companies := range []int{1, 3} {
		t.Run(fmt.Sprint(companies, " companies"), func(t *testing.T) {
			onSlowLinks(t, companies, func(t *testing.T, c *slowClient) {
				file := []byte("key,value\n")
				for i := 0; len(file) < c.size(); i++ {
					file = fmt.Appendf(file, "k%d,x%x\n", i, randomBytes(1000))
				}
				in, out := filepath.Join(t.TempDir(), "in.csv"), filepath.Join(t.TempDir(), "out.csv")
				check(t, os.WriteFile(in, file, 0o600))

				c.expectEfficient("import", len(file), func() { c.shell("kv import t %q --create", in) })

				// An export waits a round trip for each page, so it is a little slower.
				took, carried := c.measure(func() { c.shell("kv export t %q", out) })
				speed := c.share(len(file), took)
				t.Logf("export: %.0f%% of the link", 100*speed)
				if speed < 0.8 || carried > len(file)*105/100 {
					t.Errorf("the export reached %.0f%% of the link and received %d bytes, want 80%% and about %d",
						100*speed, carried, len(file))
				}
			})
		})
	}
}
