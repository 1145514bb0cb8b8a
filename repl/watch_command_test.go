package repl

import (
	"strings"
	"testing"
	"testing/synctest"

	"dmalloc/repl/internal/stub"
)

// In a script watch ends by itself, each answer stands for itself, and a failed one counts.
func TestWatchInScript(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, x := range []struct {
			line, output, out, err string
			status                 int
		}{
			{"watch 100ms --times 2 echo a  b", "table", "a  b\na  b\n", "", ExitOK},
			{"watch --times 1 m 16", "json", `{"cmd":"m","ok":true,"address":"0x500000001000"`, "", ExitOK},
			{"watch --times 1 f 1", "table", "", "error: ", ExitFailed},
			{"watch nodes", "table", "", "requires --times", ExitFailed},
			{"watch --times 1", "table", "", "watch requires a command", ExitFailed},
			{"watch 1ms --times 1 nodes", "table", "", "expected 100ms to 24h", ExitFailed},
			{"watch --times 0 nodes", "table", "", "invalid count", ExitFailed},
			{"watch --times 1 watch --times 1 nodes", "table", "", "cannot be nested", ExitFailed},
			{"watch", "json", `{"cmd":"watch","ok":false`, "", ExitFailed},
		} {
			status, out, err := runOn(t, stub.New(), Options{Commands: []string{x.line}, Output: x.output})
			if status != x.status || !strings.HasPrefix(out, x.out) || !strings.Contains(err, x.err) {
				t.Errorf("%s: status %d, %q, %q", x.line, status, out, err)
			}
			if x.output == "json" && strings.Count(out, "\n") != 1 {
				t.Errorf("%s: %q is not one object", x.line, out)
			}
		}
	})
}
