package tables_test

import (
	"strings"
	"testing"

	"dmalloc/repl"
	"dmalloc/repl/internal/shelltest"
	"dmalloc/repl/internal/stub"
)

func TestTableArguments(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("HOME", ".")
	stub.WriteFiles(t, map[string]string{"my file.json": "1", "plain.json": "2", "123": "3", "{}": "4", "bad.json": "{\n  \"a\": 1,\n}"})
	for _, c := range []struct{ line, calls, says string }{
		// A file or JSON.
		{`kv put t k "my file.json"`, "load|t|k|1", "note: stored the contents of the file"},
		{`kv put t k 'my file.json' --if 3`, "load|t|k|1|if 3", ""},
		{`kv put t k “my file.json”`, "load|t|k|1", ""},
		{`kv put t k plain.json # a comment`, "load|t|k|2", ""},
		{`kv put t k ~/plain.json`, "load|t|k|2", ""},
		{`kv put ints k "plain.json"`, "load|ints|k|2", ""},
		{`kv put files "my file.json"`, "load|files||1", ""},
		{`kv put t k "plain.json"`, `put|t|k|"plain.json"`, "omit the quotes"},
		{`kv put t k "my flie.json"`, `put|t|k|"my flie.json"`, "no such file exists"},
		{`kv put t k '"my file.json"'`, `put|t|k|"my file.json"`, ""},
		{`kv put t k "two\nlines"`, `put|t|k|"two\nlines"`, ""},
		{`kv put t k 123`, "put|t|k|123", ""},
		{`kv put t k ./123`, "load|t|k|3", ""},
		{`kv put t k '{}'`, "put|t|k|{}", ""},
		{`kv put ints k "my flie.json"`, "", `cannot read "my flie.json"`},
		{`kv put t k hello`, "", "neither valid JSON nor an existing file"},
		{`kv put t k bad.json`, "", "bad.json: invalid JSON: a comma before } is not allowed (line 3, column 1)"},

		// A time to live.
		{`kv put t k {"a": "b --ttl 1s"} --ttl 2d`, `put|t|k|{"a": "b --ttl 1s"} ttl|48h0m0s`, ""},
		{`kv put t k --ttl=30s --if 0 plain.json`, "load|t|k|2|if 0 ttl|30s", ""},
		{`kv put t k 1 --ttl 30`, "", "with a unit"},
		{`kv put t k 1 --ttl -5s`, "", "at least 1ms"},
		{`kv put t k 1 --ttl 4000d`, "", "10 years"},

		// JSON as people type it.
		{`kv put t k '{"a":"x;y"}'`, `put|t|k|{"a":"x;y"}`, ""},
		{`kv put t k '{"a": "it's"}' --if 0`, `put|t|k|{"a": "it's"}|if 0`, ""},
		{`kv put t k ‘{“a”:  “b  c”}’`, `put|t|k|{"a":  "b  c"}`, ""},
		{`kv put files {“a”:  “b  c”}`, `put|files||{"a":  "b  c"}`, ""},
		{`kv put files '[1, 2]'`, `put|files||[1, 2]`, ""},
		{`kv put t a {"x": "#;"}; kv put t b -1`, `put|t|a|{"x": "#;"} put|t|b|-1`, ""},
		{`kv put t {user}:1 null`, "put|t|{user}:1|null", ""},
		{`kv put t "a key" true`, "put|t|a key|true", ""},
		{`kv put t k {"a": 1,}`, "", "(line 1, column 9)"},
		{`kv put files {"a": 1,}`, "", "(line 1, column 9)"},
		{`kv put t k "v" EX 10`, "", `does not take "EX"`},
		{`kv table x text '{"a":"int"}'`, `table|x|text|{"a":"int"}`, ""},
		{`kv table x text int # a comment`, `table|x|text|"int"`, ""},
		{`kv table x text {"a": "int"}; kv put x k 1`, `table|x|text|{"a": "int"} put|x|k|1`, ""},
		{`kv table x text ref files`, `table|x|text|"ref files"`, ""},
		{`kv table x text {"a":int}`, "", "invalid type: invalid JSON"},

		// Options.
		{`kv put files --if 0 plain.json`, "", "`kv put TABLE JSON` does not take --if"},
		{`kv put files k plain.json`, "", "takes only the value"},
		{`kv put t k`, "", "requires a value"},
		{`kv rm --if 7 t k`, "rm|t|k|if 7", ""},
		{`kv rm t k --yes`, "rm|t|k", ""},
		{`kv rm t "--if"`, "rm|t|--if", ""},
		{`kv rm t k 7`, "", "write --if 7"},
		{`kv rm t k --if=`, "", "invalid version"},
		{`kv rm t k --if 1 --if 2`, "", "--if was given twice"},
		{`kv get t k --if 1`, "", "kv get does not take --if"},
		{`kv drop t --yes=no`, "", "--yes does not take a value"},
		{`ns add shop sim --options {"delay":"200ms"} # a slow line`, `ns|shop|sim|{"delay":"200ms"}`, ""},
		{`ns add shop sim --options {delay: 1}`, "", "--options: invalid JSON"},

		// A script whose lines end in carriage returns alone.
		{"kv get t k\rkv get t l\r", "", "carriage returns"},
		{"kv get t k\rkv put t k {\"a\": \"b\"}\r", "", "carriage returns"},

		// Patterns.
		{`kv ls t user:*`, "", "does not match patterns"},
		{`kv ls t "*"`, "ls|t|*", ""},
		{`doc watch todo/* --for 1s`, "", "does not match patterns"},
	} {
		f := stub.WithTables(stub.New())
		_, _, said := shelltest.Run(t, f, repl.Options{In: strings.NewReader(c.line)})
		said = strings.TrimSuffix(said, "no keys\n")
		if calls := strings.Join(f.Calls, " "); calls != c.calls || !strings.Contains(said, c.says) || c.says == "" && said != "" {
			t.Errorf("%s: called %q and said %q; want %q and %q", c.line, calls, said, c.calls, c.says)
		}
	}
}
