package repl

import (
	"bytes"
	"context"
	"encoding/hex"
	"os"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/client"
	"dmalloc/message"
	"dmalloc/repl/hexdump"
	"dmalloc/repl/internal/stub"
)

// A hex dump can be read back, whatever pieces it was written in.
func TestHexdumpRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		lines := rapid.SliceOfN(rapid.SliceOfN(rapid.ByteRange(0, 2), hexdump.PerLine, hexdump.PerLine), 0, 8).Draw(t, "lines")
		data := append(bytes.Join(lines, nil), rapid.SliceOfN(rapid.Byte(), 0, hexdump.PerLine).Draw(t, "rest")...)
		var b bytes.Buffer
		h := hexdump.New(&b, 0x500000001000)
		for rest := data; len(rest) > 0; {
			n := rapid.IntRange(1, len(rest)).Draw(t, "piece")
			_, _ = h.Write(rest[:n])
			rest = rest[n:]
		}
		if err := h.End(); err != nil {
			t.Fatal(err)
		}
		if got := undump(t, b.String(), 0x500000001000); !bytes.Equal(got, data) {
			t.Fatalf("%x came back as %x:\n%s", data, got, b.String())
		}
	})
}

// undump reads a hex dump.
func undump(t *rapid.T, dump string, base message.Addr) []byte {
	var out, last []byte
	starred := false
	for line := range strings.Lines(dump) {
		if line == "*\n" {
			starred = true
			continue
		}
		text, body, _ := strings.Cut(strings.TrimSpace(line), " ")
		at, err := message.ParseAddr(text)
		if err != nil {
			t.Fatal(err)
		}
		for starred && len(out) < int(at-base) {
			out = append(out, last...)
		}
		starred = false
		if len(out) != int(at-base) {
			t.Fatalf("%s follows %d bytes", at, len(out))
		}
		body, _, _ = strings.Cut(body, "|")
		last, err = hex.DecodeString(strings.ReplaceAll(body, " ", ""))
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, last...)
	}
	return out
}

// `h keys` and its page say the same.
func TestKeysPage(t *testing.T) {
	page, err := os.ReadFile("../docs/reference/shell.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, x := range shortcuts {
		if row := "| " + x.Keys + " | " + x.Does + " |\n"; !strings.Contains(string(page), row) {
			t.Errorf("docs/reference/shell.md lacks the row\n%s", row)
		}
	}
}

// populatedCluster is a heap with two registers and a module.
type populatedCluster struct{ *stub.Cluster }

func (populatedCluster) ListRegisters(context.Context, message.NodeID, uint64, int) ([]client.RegisterEntry, error) {
	return []client.RegisterEntry{{Address: 7}, {Address: 0x500000002000}}, nil
}

func (populatedCluster) Jobs(context.Context) ([]message.Job, error) {
	return []message.Job{{Name: "words"}}, nil
}

func TestCompletion(t *testing.T) {
	t.Chdir(t.TempDir())
	prepareFiles(t)
	f := stub.New()
	f.Allocs[0x500000001000] = make([]byte, 10)
	c := &completer{cache: newNameCache(t.Context(), populatedCluster{f})}
	for line, want := range map[string]string{
		"":                   "h |t |m |f |w |r |d |cas |add |who |name |snap |kv |ns |doc |begin |commit |abort |lock |unlock |locks |again |lease |release |leases |sync |map |unmap |maps |page |hot |reg |job |kill |revive |pause |resume |nodes |memory |status |top |companies |lead |graph |sql |log |trace |sysdump |stats |node |replicas |recover |upgrade |leaders |raft |lesson |partition |slow |drop |disk |clock |lie |corrupt |faults |heal |drill |monkey |demo |verify |receipt |keys |alias |unalias |set |history |watch |on |clear |sleep |echo |exit ",
		"re":                 "lease |g |vive |sume |plicas |cover |ceipt ",
		"lease 0x":           "500000001000 ",
		"lease _ ":           "r |w ",
		"lease _ w ":         "",
		"release ":           "0x500000001000 ",
		"sync ":              "0x500000001000 ",
		"f 0x5":              "00000001000 ",
		"r ":                 "0x500000001000 ",
		"w _ he":             "llo.txt ",
		"w _ ":               "123 |9x.txt |dir/|empty |hello.txt ",
		`w _ "a`:             ` name" `,
		"w _ 5 he":           "",
		"kill ":              "0 |1 |2 |all ",
		"kill n":             "0 |1 |2 ",
		"kill le":            "ader ",
		"kill 1 --":          "for |power |machine |yes ",
		"revive --w":         "ipe ",
		"lead 1 ":            "0 |1 |2 ",
		"log ":               "0 |1 |2 ",
		"trace ":             "on |off |--last ",
		"graph x cl":         "uster ",
		"set o":              "utput ",
		"set output ":        "table|json|csv",
		"d n":                "et ",
		"t company ":         "0 |1 |2 ",
		"nodes ":             "",
		"h com":              "mit|panies|pany",
		"h kv ":              "tables|put|get|table|ls|count|rm|incr|expire|persist|watch|unwatch|export|import|inspect|drop|gc",
		"help snap re":       "store",
		"h kv put ":          "",
		"h trans":            "actions",
		"h fau":              "lts|lt ",
		"h fault ":           "injection",
		"h unav":             "ailable",
		"nosuch x":           "",
		"r _ 日":              "",
		"reg ":               "r |w |load |ls |at |who |members |spread |evidence |forgive |keys |shut |admit ",
		"reg l":              "oad |s ",
		"reg r ":             "7 |87960930230272 ",
		"reg w 7 ":           "",
		"reg load 7 he":      "llo.txt ",
		"reg ls ":            "0 |1 |2 ",
		"reg at 1 7":         " ",
		"lie 1 ":             "old|other|split|silent",
		"reg spread ":        "0 |1 |2 ",
		"reg spread 0 2 ":    "0 |1 |2 ",
		"reg x ":             "",
		"slow 0 ":            "0 |1 |2 ",
		"disk f":             "ull ",
		"disk full ":         "0 |1 |2 ",
		"drop 0 1 5% --":     "for |yes ",
		"heal disk ":         "full |slow ",
		"job ":               "sum |count |grep |sha256 |words |add |rm |ls ",
		"job add ":           "words ",
		"job add x hel":      "lo.txt ",
		"job rm ":            "words ",
		"job ls ":            "",
		"job sum ":           "7 |reg:87960930230272 |0x500000001000 ",
		"job sum 7 0x":       "500000001000 ",
		"job sum 7 --":       "args ",
		"job sum 7 --args {": "",
	} {
		got, n := c.Do([]rune(line), len([]rune(line)))
		var words []string
		for _, g := range got {
			words = append(words, string(g))
		}
		if strings.Join(words, "|") != want {
			t.Errorf("%q + Tab: %q (of %d), want %q", line, words, n, want)
		}
	}
	c = &completer{cache: newNameCache(t.Context(), &leaderless{Cluster: f})}
	if got, _ := c.Do([]rune("f "), 2); len(got) != 0 {
		t.Errorf("%q from a cluster that does not answer", got)
	}
}

func TestHints(t *testing.T) {
	for line, want := range map[string]string{
		"": "", "w": "", "w ": "ADDRESS SIZE DATA | ADDRESS FILE [SIZE]", "w _ ": "SIZE DATA | FILE [SIZE]", "w _ f ": "[SIZE]", "w _ 5 ": "", "kill ": "ID... [--for DURATION] [--power] [--machine] [--yes] | all --power [--for DURATION] [--yes]", "kill 1 ": "[ID...] [--for DURATION] [--power] [--machine] [--yes]", "kill 1 --for ": "DURATION",
		"sql ": "QUERY", "sql x ": "", "nodes ": "", "t company ": "COMPANY [COUNT]", "t 5 ": "[COUNT]",
		"reg ":   "r REGISTER [FILE] | w REGISTER TEXT | load REGISTER FILE | ls [NODE] | at NODE REGISTER | who REGISTER | members | spread NODE... | evidence NODE FILE | forgive NODE | keys | shut WRITER | admit WRITER",
		"reg r ": "REGISTER [FILE]", "reg w 7 ": "TEXT", "reg w 7 x ": "", "reg members ": "", "reg spread ": "NODE...", "reg spread 0 1 ": "[NODE...]", "reg x ": "",
		"job ": "JOB INPUT... [--args JSON] | add MODULE FILE | rm MODULE | ls", "job sum ": "INPUT... [--args JSON]", "job sum 1 2 ": "[INPUT...] [--args JSON]",
		"job sum 1 --args ": "JSON", "job sum 1 --args {} ": "[INPUT...]", "job ls ": "", "job add x ": "FILE", "nosuch ": "", "echo ": "TEXT", "lease ": "ADDRESS r|w [LENGTH]", "lease _ w ": "[LENGTH]", "sync ": "[ADDRESS]",
	} {
		if got := hintFor(line); got != want {
			t.Errorf("%q: hint %q, want %q", line, got, want)
		}
	}
}

// Sizes are written for people on a terminal, and stay one number where scripts cut a table into columns.
func TestSizesInTables(t *testing.T) {
	for _, terminal := range []bool{false, true} {
		var out, errs bytes.Buffer
		o, err := Options{Heap: stub.New(), Out: &out, Err: &errs}.WithDefaults()
		if err != nil {
			t.Fatal(err)
		}
		s := newShell(o, newConsole(&out, &errs, nil, nil))
		s.Console.outIsTerminal = terminal
		for _, line := range []string{"m 1MiB", "t", "companies"} {
			s.runLine(t.Context(), line)
		}
		want := []string{" 1048576 ", " 67108864 "}
		if terminal {
			want = []string{" 1 MiB ", " 64 MiB "}
		}
		for _, w := range want {
			if !strings.Contains(out.String(), w) {
				t.Errorf("terminal %v: %q is missing in\n%s%s", terminal, w, out.String(), errs.String())
			}
		}
	}
}
