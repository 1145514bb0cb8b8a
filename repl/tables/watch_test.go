package tables_test

import (
	"strings"
	"testing"

	"dmalloc/repl"
	"dmalloc/repl/internal/shelltest"
	"dmalloc/repl/internal/stub"
)

func TestWatchKeys(t *testing.T) {
	f := stub.New()
	stub.WithTables(f)
	for output, want := range map[string]string{
		"table": `t/=a\x1b @7 = "x", expires in 30s
t has 1 key; changes follow
t/b expired
t/c was removed
a company of t has not responded for 3.0 s; the state shown may be stale
the owners of t are reachable again
some changes to t were missed; its whole state follows
t has 0 keys; changes follow
`,
		"json": `{"cmd":"kv","ok":true,"event":"reset","table":"t"}
{"cmd":"kv","ok":true,"event":"put","table":"t","key":"=a\u001b","value":"x","version":7,"type":1,"size":2,"ms_left":30000}
{"cmd":"kv","ok":true,"event":"ready","table":"t"}
{"cmd":"kv","ok":true,"event":"expire","table":"t","key":"b","version":7}
`,
		"csv": "event,key,value,version,ms_left\nreset,,,,\nput,'=a\\u001b,\"\"\"x\"\"\",7,30000\nready,,,,\nexpire,b,,7,\n",
	} {
		if _, got, _ := shelltest.Run(t, f, repl.Options{Output: output, Commands: []string{"kv watch t --for 10ms"}}); !strings.HasPrefix(got, want) {
			t.Errorf("%s:\n%s\nwant\n%s", output, got, want)
		}
	}
	for line, want := range map[string]string{
		"kv watch t":                 "requires --for in a script",
		"kv watch t a* --for 5s":     "use --prefix",
		"kv watch none --for 5s":     "table none does not exist",
		"kv watch dropped --for 5s":  "the table was dropped",
		"begin\nkv watch t --for 5s": "watch keys",
		"kv unwatch t":               "is not watching",
		"kv unwatch":                 "no keys were being watched",
	} {
		if got := shelltest.Transcript(t, f, "table", line); !strings.Contains(got, want) {
			t.Errorf("%s: %s\nwant: %s", line, got, want)
		}
	}
}
