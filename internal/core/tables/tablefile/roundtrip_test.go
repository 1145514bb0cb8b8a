package tablefile

import (
	"bytes"
	"crypto/sha256"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"dmalloc/internal/core/tables"
	"dmalloc/internal/core/tables/csvtext"
)

// generator draws tables whose names and cells are chosen to confuse a reader.
type generator struct{ *rand.Rand }

func pick[T any](g generator, all ...T) T { return all[g.IntN(len(all))] }

func (g generator) text() (s string) {
	for range pick(g, 0, 1, 1, 1, 2, 3) {
		s += pick(g, "a", "key", "value", "expires", " ", "\t", "\n", "\r", "\r\n", "\x00", "\x1b[2J", "\u0085", "\u202e", "\ufeff", "\ufffd", "\u00a0", "é", "😀",
			",", ";", "|", `"`, `""`, "'", `'"`, `'"a"`, `\`, `\u000d`, "=", "=1+1", "'=1", "+", "-", "-5", "@", "＝", "007", "1,234", "1.234", "1e5",
			"null", "true", "TRUE", "{", "[1]", "{}", "sep=;", "$bytes", "#", "# a", "NA", "1.10")
	}
	return s
}

func (g generator) bytes() []byte {
	return pick(g, []byte{}, []byte{0}, []byte{0xfb, 0xef}, []byte{0xab}, []byte{0, 1, 0xff}, []byte(g.text()))
}

func (g generator) integer() int64 {
	return pick(g, 0, -1, 1234, math.MinInt64, math.MaxInt64, 1<<53+1, g.Int64())
}

func (g generator) float() float64 {
	return pick(g, 0, 1.234, -1.234, 100, 0.1, 1e20, 1e21, -1e-7, math.MaxFloat64, math.SmallestNonzeroFloat64, g.NormFloat64())
}

func (g generator) typ(depth int) any {
	switch n := g.IntN(6); {
	case depth == 0 || n < 2:
		return pick(g, "null", "bool", "int", "float", "text", "text", "bytes", "any", "any", "ref t")
	case n == 2:
		return pick[any](g, []any{g.typ(depth - 1)}, map[string]any{"*": g.typ(depth - 1)})
	}
	fields := map[string]any{}
	for _, i := range g.Perm(16)[:g.IntN(5)] {
		name := []string{"a", "A", " a", "key", "Key", "_key", "key1", "value", "expires", "_expires", "a,b", "x;y;z", "=a", " ", "\r\"", "$bytes"}[i]
		fields[name+pick(g, "", "?")] = g.typ(depth - 1)
	}
	return fields
}

func (g generator) value(t any, depth int) any {
	switch t := t.(type) {
	case []any:
		list := []any{}
		for range g.IntN(3) {
			list = append(list, g.value(t[0], depth))
		}
		return list
	case map[string]any:
		object := map[string]any{}
		for _, name := range sortedNames(t) {
			switch base, optional := strings.CutSuffix(name, "?"); {
			case name == "*":
				for range g.IntN(3) {
					object[pick(g, g.text(), "$bytes", "$$bytes")] = g.value(t[name], depth)
				}
			case !optional || g.IntN(2) == 0:
				object[base] = g.value(t[name], depth)
			}
		}
		return object
	}
	switch t {
	case "bool":
		return g.IntN(2) == 0
	case "int":
		return g.integer()
	case "float":
		return g.float()
	case "text":
		return g.text()
	case "bytes":
		return g.bytes()
	case "ref t":
		sum := sha256.Sum256(g.bytes())
		return sum[:]
	case "uint":
		return uint64(math.MaxUint64)
	case "any":
		if depth > 0 && g.IntN(3) == 0 {
			return g.value(pick[any](g, []any{"any"}, map[string]any{"*": "any"}), depth-1)
		}
		return g.value(pick(g, "null", "bool", "int", "uint", "float", "text", "text", "text", "bytes"), 0)
	}
	return nil
}

func sortedNames(m map[string]any) []string { return slices.Sorted(maps.Keys(m)) }

func (g generator) table(t testing.TB) (Schema, []Row) {
	typ := g.typ(2)
	text, _ := json.Marshal(typ)
	s := schema(t, pick(g, "text", "text", "int", "bytes", "content", "ab:bytes", "a:text,a:int", "text,bytes,int", "value:text,expires:text"), string(text))
	rows := make([]Row, g.IntN(6))
	for i := range rows {
		r := &rows[i]
		var err error
		if r.Value, err = s.Type.Encode(g.value(typ, 2)); err != nil {
			t.Fatalf("type %s: %v", text, err)
		}
		var parts []any
		for _, c := range s.Key.Columns {
			parts = append(parts, g.value(c.Type, 0))
		}
		if s.Key.Content {
			sum := sha256.Sum256(r.Value)
			r.Key = sum[:]
		} else if r.Key, err = s.Key.Encode(parts...); err != nil {
			t.Fatal(err)
		}
		r.Deadline = pick[int64](g, 0, 0, 1, 1893456000123)
	}
	return s, rows
}

func schema(t testing.TB, keys, typ string) (s Schema) {
	t.Helper()
	var err error
	if s.Key, err = tables.ParseKey(keys); err == nil {
		s.Type, err = tables.ParseType([]byte(typ))
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func write(t testing.TB, format string, s Schema, rows []Row) string {
	t.Helper()
	var b strings.Builder
	w, err := NewWriter(&b, format, s, slices.ContainsFunc(rows, func(r Row) bool { return r.Deadline != 0 }))
	for i := 0; err == nil && i < len(rows); i++ {
		err = w.Write(rows[i])
	}
	if err != nil || w.Flush() != nil {
		t.Fatal(err)
	}
	return b.String()
}

func sourceOf(file string) Source { return func(string) io.Reader { return strings.NewReader(file) } }

// loaded is the result of an import.
type loaded struct {
	Report
	schema Schema
	rows   []Row
}

// load reads a file as an import does: again, if the file itself answers a question. Without a schema, it infers one.
func load(t testing.TB, file string, s *Schema, o Options) (x loaded, err error) {
	f, err := Open(sourceOf(file), o)
	if err != nil {
		return x, err
	}
	var d Definition
	if s != nil {
		x.schema = *s
	} else if d, err = f.Infer(); err == nil {
		if x.schema.Key, err = tables.ParseKey(d.Keys); err == nil {
			x.schema.Type = schema(t, "text", string(d.Type)).Type
		}
	}
	if err == nil {
		x.Report, err = f.Read(x.schema, func(r Row) error {
			r.Value = bytes.Clone(r.Value)
			x.rows = append(x.rows, r)
			return nil
		})
	}
	if q, ok := err.(*Question); ok && q.Evident != "" {
		return load(t, file, s, q.Answer(o, q.Evident))
	}
	return x, err
}

func read(file string, s Schema, o Options) ([]Row, error) {
	x, err := load(nil, file, &s, o)
	return x.rows, err
}

// checkRoundTrip checks TABLEFILE1 and TABLEFILE2 in both formats.
func checkRoundTrip(t testing.TB, what string, s Schema, rows []Row) {
	t.Helper()
	for _, format := range []string{CSV, JSONLines} {
		file := write(t, format, s, rows)
		x, err := load(t, file, &s, Options{})
		got := x.rows
		same := slices.EqualFunc(got, rows, func(a, b Row) bool {
			return bytes.Equal(a.Key, b.Key) && bytes.Equal(a.Value, b.Value) && a.Deadline == b.Deadline
		})
		if err != nil || !same || x.Skipped > 0 {
			t.Fatalf("%s: keys %s, type %s: %v\n%s\nwrote %x\nread  %x", what, s.Key, s.Type.JSON(), err, file, rows, got)
		}
		if strings.ContainsFunc(file, csvtext.IsControl) {
			t.Fatalf("%s: a control character is in %q", what, file)
		}
		if format != CSV {
			continue
		}
		if unquoted := strings.NewReplacer("\n\"#\",", "\n#,", "\n\"# a\",", "\n# a,").Replace(file); !strings.Contains(file, "\n\"\"") && unquoted != file { // as released versions wrote it
			if again, err := read(unquoted, s, Options{}); err != nil || len(again) != len(rows) {
				t.Fatalf("%s: %d rows of %q: %v", what, len(again), unquoted, err)
			}
		}
		records, err := csv.NewReader(strings.NewReader(file)).ReadAll()
		if err != nil || len(records) != len(rows)+1 {
			t.Fatalf("%s: encoding/csv reads %d records of %q: %v", what, len(records), file, err)
		}
		for _, cell := range slices.Concat(records...) {
			if !strings.HasPrefix(cell, "'") && csvtext.LooksLikeFormula(cell) {
				t.Fatalf("%s: the cell %q is not guarded", what, cell)
			}
		}
	}
}

func TestRoundTrip(t *testing.T) {
	for seed := range uint64(400) {
		s, rows := generator{rand.New(rand.NewPCG(seed, 0))}.table(t)
		checkRoundTrip(t, fmt.Sprint("seed ", seed), s, rows)
	}
}

// A table that is created from an export has the same keys and deadlines, and no question is asked.
func TestExportsCreateTheirTable(t *testing.T) {
	for seed := range uint64(400) {
		s, rows := generator{rand.New(rand.NewPCG(seed, 0))}.table(t)
		if s.Key.String() != "text" || len(rows) == 0 {
			continue
		}
		for _, format := range []string{CSV, JSONLines} {
			file := write(t, format, s, rows)
			x, err := load(t, file, nil, Options{})
			if err != nil || x.Skipped > 0 || !slices.EqualFunc(x.rows, rows, func(a, b Row) bool {
				got, _ := x.schema.Key.Text(a.Key)
				want, _ := s.Key.Text(b.Key)
				return got == want && a.Deadline == b.Deadline
			}) {
				t.Errorf("seed %d: %q: %v", seed, file, err)
			}
		}
	}
}

func TestExportedTextSurvivesInference(t *testing.T) {
	for _, name := range []string{"t", "expires", "_expires"} {
		for _, text := range []string{"", " ", "3.10", "2.0", "-1.10", "4.00", "TRUE", "5 ", "1,050", "1'050", ".5", "0.10000000000000001", "007", "01.50", "2020-01-01T00:00:00.000Z"} {
			s := schema(t, "text", `{"`+name+`":"text"}`)
			key, _ := s.Key.Encode("a")
			value, _ := s.Type.Encode(map[string]any{name: text})
			rows := []Row{{Key: key, Value: value}}
			file := write(t, CSV, s, rows)
			if x, err := load(t, file, nil, Options{}); err != nil || !bytes.Equal(x.schema.Type.JSON(), s.Type.JSON()) || write(t, JSONLines, x.schema, x.rows) != write(t, JSONLines, s, rows) {
				t.Errorf("%q: got %s", file, created(t, file))
			}
		}
	}
}

func TestDeepestAndLargestValuesRoundTrip(t *testing.T) {
	s := schema(t, "int", "any")
	var deep any = []byte{1}
	for range 64 {
		deep = []any{deep}
	}
	for i, v := range []any{deep, strings.Repeat("\"\x01;", 100_000)} {
		key, _ := s.Key.Encode(int64(i))
		value, err := s.Type.Encode(v)
		if err != nil {
			t.Fatal(err)
		}
		checkRoundTrip(t, fmt.Sprint("value ", i), s, []Row{{Key: key, Value: value}})
	}
}

// FuzzRead checks that any file is refused or gives rows that round-trip, for a fixed table and for the inferred one.
func FuzzRead(f *testing.F) {
	for _, file := range []string{
		"key,n,x,s,a\nk,1,1.5,'=1,{}\n", "sep=;\r\nTitle\r\n\r\nKey; N; X\r\nk; 1.000; 2,5\r\n", "\xff\xfek\x00e\x00y\x00\t\x00n\x00\n\x00a\x00\t\x001\x00",
		`{"key":"k","value":{"n":1,"a":{"$bytes":"AA=="}},"expires":"2030-01-01T00:00:00Z"}`, `{"key":1,"n":2}`, "key,n\rk,\"1\r",
		"# a, b\nid\tn\n1\t\"x\n2\t3\"\n", "a\tb\n\\N\t\\t\\\n", "\"a\" \"b\"\n\"1\" 2 3\n", "Title,\n\n,2019,2020,,a,a\nx,1.10,\"1,000\",,NA\n",
		"key\tx\tn\na\t3,4\t1.250\n", "id;a;b\nx;1.250;1,250\ny;2,5;2.5\n", "id,p,v\na,19.99,\"3.10\"\nb,5.90,3.11\n",
		"key,value,expires\na,x,2030-01-01T00:00:00Z\n", "key\tn\ts\na\t1\t\"x\"\nb\t2\tC:\\temp\n",
	} {
		f.Add(file)
	}
	fixed := schema(f, "text", `{"n":"int","x":"float?","s":"text?","a":"any?"}`)
	documents := schema(f, "text", "document")
	f.Fuzz(func(t *testing.T, file string) {
		if rows, err := read(file, fixed, Options{}); err == nil {
			checkRoundTrip(t, "fixed table", fixed, rows)
		}
		_, _ = read(file, documents, Options{Encoding: "shift_jis"})
		// Each answer settles its question, so following the first choice ends.
		for o, asked := (Options{}), map[string]bool{}; ; {
			x, err := load(t, file, nil, o)
			if err == nil {
				checkRoundTrip(t, "inferred table", x.schema, x.rows)
			}
			q, ok := err.(*Question)
			if !ok {
				return
			}
			if asked[q.Option] && q.Option != "encoding" && q.Option != "key" {
				t.Fatalf("asked again with %+v: %v", o, q)
			} else if asked[q.Option] {
				return
			}
			o, asked[q.Option] = q.Answer(o, q.Choices[0].Value), true
		}
	})
}
