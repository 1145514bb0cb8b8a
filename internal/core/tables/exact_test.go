package tables

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"reflect"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// roundTrip returns the JSON that a value reads back as, or the text of its refusal.
func roundTrip(t *testing.T, typ *Type, text string) string {
	t.Helper()
	b, err := typ.FromJSON([]byte(text))
	if err != nil {
		if message.CodeOf(err) != message.InvalidArgument {
			t.Errorf("%.80s: %v has the code %s", text, err, message.CodeOf(err))
		}
		return "refused: " + err.Error()
	}
	shown, err := typ.ToJSON(b)
	if err != nil {
		t.Fatal(err)
	}
	return string(shown)
}

func TestValuesAreExactOrRefused(t *testing.T) {
	digest := strings.Repeat("0a", 32)
	for _, x := range []struct{ typ, text, want, refusal string }{
		{"any", "12345678901234567890", "12345678901234567890", ""},
		{"any", "9223372036854775808", "9223372036854775808", ""},
		{"any", "9007199254740993.0", "9007199254740993", ""},
		{"any", "1.234567890123456789e18", "1234567890123456789", ""},
		{"any", "[0.1,1e21,5e-324,1.50,1E2,-0,0e999999999999999999999]", "[0.1,1e+21,5e-324,1.5,100,0,0]", ""},
		{"any", "0." + strings.Repeat("0", 20000) + "15e20001", "1.5", ""},
		{"any", `"\ud83d\ude00 \\ud800 \ufffd"`, `"😀 \\ud800 �"`, ""},
		{"float", "0.30000000000000004", "0.30000000000000004", ""},
		{"any", `{"id":98765432109876543210}`, "", "id: 98765432109876543210 cannot be stored exactly: a 64-bit float would round it to 98765432109876540000; use that number"},
		{"any", "-9223372036854775809", "", "store it as a quoted string"},
		{"any", "1e-400", "", "round it to 0;"},
		{"any", "1e400", "", "out of range"},
		{"any", "1e-99999999999999999999", "", "round it to 0;"},
		{"any", "1.00000000000000000001", "", "round it to 1;"},
		{"float", "9007199254740993", "", "round it to 9007199254740992;"},
		{"float", "9223372036854775808", "", "round it to 9223372036854776000;"},
		{"float", "-1e-400", "", "round it to 0;"},
		{"float", "3e-324", "", "round it to 5e-324;"},
		{"int", "12345678901234567890", "", "to 9223372036854775807"},
		{"text", `"a\ud800"`, "", `\ud800 is half of a surrogate pair`},
		{"text", `"\udc00\ud800"`, "", `\udc00 is half`},
		{"any", `{"\ud83d\u0041":1}`, "", `\ud83d is half`},
		{"text", "\"caf\xe9\"", "", "not valid UTF-8"},
		{"any", `[{"a":1,"\u0061":2}]`, "", `"a" appears twice`},
		{"ref x", `"` + digest + `f"`, "", "64 hexadecimal digits"},
		{"ref x", `"` + digest + `zz"`, "", "64 hexadecimal digits"},
		{"text", "hello", "", "text needs double quotes"},
		{"null", "1", "", "use the type any"},
		{`{"*":["int"]}`, `{"\u001b[2J":[1,true]}`, "", `field "\x1b[2J".1 must be an integer, not true`},
	} {
		got := roundTrip(t, mustType(t, x.typ), x.text)
		if x.refusal == "" && got != x.want || x.refusal != "" && !(strings.HasPrefix(got, "refused: ") && strings.Contains(got, x.refusal)) {
			t.Errorf("%s, %.80s: %s", x.typ, x.text, got)
		}
	}
}

func TestJSONErrorsHaveAPosition(t *testing.T) {
	for _, x := range []struct {
		before, after string // the fault is between the two
		line, column  int
	}{
		{"{\n  \"a\": 1,\n  \"é\": ", "x\n}", 3, 8}, {"[1,\n2,\n", "]", 3, 1}, {`{"a" `, `1}`, 1, 6}, {"[1,\r\n2", "", 2, 2},
		{"{}\n\n", "{}", 3, 1}, {"[1]", "]", 1, 4}, {"{\"a\":1,\n ", `"a":2}`, 2, 2}, {"[\n\"", `\ud800"]`, 2, 2}, {"\n\"é", "\xff\"", 2, 3},
		{strings.Repeat("[", maxNest), "[", 1, maxNest + 1}, {"{", "“a”:1}", 1, 2},
	} {
		_, err := anything.FromJSON([]byte(x.before + x.after))
		if err == nil || !strings.HasSuffix(err.Error(), fmt.Sprintf("(line %d, column %d)", x.line, x.column)) {
			t.Errorf("%q: %v", x.before+x.after, err)
		}
	}
}

// Content keys are digests of these bytes, and stored values are read from them.
func TestEncodingIsStable(t *testing.T) {
	for _, x := range []struct{ typ, text, stored string }{
		{"any", "0.1", "fb3fb999999999999a"}, {"any", "1.5", "f93e00"}, {"any", "100", "1864"}, {"float", "100", "f95640"},
		{"any", "10000000000000000000", "fb43e158e460913d00"}, {"any", "12345678901234567000", "fb43e56a95319d63e1"},
		{"any", "-9223372036854775808", "3b7fffffffffffffff"}, {"any", `{"a":["�"]}`, "a161618163efbfbd"},
	} {
		typ := mustType(t, x.typ)
		if b, err := typ.FromJSON([]byte(x.text)); err != nil || hex.EncodeToString(b) != x.stored {
			t.Errorf("%s is stored as %x, %v", x.text, b, err)
		}
		if got, err := typ.ToJSON(must(hex.DecodeString(x.stored))); err != nil || string(got) != x.text {
			t.Errorf("%s reads as %s, %v", x.stored, got, err)
		}
	}
}

// The directory replays ParseType from its log. CheckType keeps new faults out of that log.
func TestLoggedTypesParseAsBefore(t *testing.T) {
	for _, x := range []struct{ text, logged, checked string }{
		{`{"a":"int","a":"int"}`, `the value has the field "a" twice`, "appears twice"},
		{"{\"\xff\":\"int\"}", "the value is no JSON: it is not in UTF-8", "not valid UTF-8"},
		{strings.Repeat("[", 65) + strings.Repeat("]", 65), "the value has more than 64 lists and objects within each other", "the type has lists and objects nested more than 15"},
		{strings.Repeat("[", 16) + `"int"` + strings.Repeat("]", 16), "a type has at most 16 lists and objects within each other", "more than 15"},
		{`{"c":3,"a":1,"d":4,"b":2}`, "a type is a text, a list or an object, not 1", "not 1"},
		{`{"\ud800":"int"}`, `{"�":"int"}`, "surrogate"},
		{`{"a??":"int"}`, `{"a?":"int?"}`, "cannot end in ?"},
	} {
		typ, err := ParseType([]byte(x.text))
		got := fmt.Sprint(err)
		if err == nil {
			got = string(typ.JSON())
		}
		if got != x.logged {
			t.Errorf("%s: %s", x.text, got)
		}
		if err := CheckType([]byte(x.text)); message.CodeOf(err) != message.InvalidArgument || !strings.Contains(err.Error(), x.checked) {
			t.Errorf("%s: %v", x.text, err)
		}
	}
	if err := CheckType([]byte(strings.Repeat("[", maxDepth) + `{}` + strings.Repeat("]", maxDepth))); err != nil {
		t.Errorf("the deepest type: %v", err)
	}
}

func TestGoValuesAreExactOrRefused(t *testing.T) {
	type cycle struct{ Next *cycle }
	loop := &cycle{}
	loop.Next = loop
	var deep any
	for range maxNest + 1 {
		deep = []any{deep}
	}
	second := time.Unix(1700000000, 0).UTC()
	instant := second.Add(123456789)
	for _, x := range []struct {
		typ  string
		v    any
		want string // the JSON, or a part of the refusal
	}{
		{"any", uint64(math.MaxUint64), "18446744073709551615"}, {"any", uint64(1e19), "10000000000000000000"}, {"float", 7, "7"},
		{"any", float32(0.1), "0.10000000149011612"}, {"any", big.NewInt(-5), "-5"},
		{"text", instant, `"2023-11-14T22:13:20.123456789Z"`}, {"any", instant, `"2023-11-14T22:13:20.123456789Z"`},
		{"int", second, "1700000000"}, {"any", second, "1700000000"}, {"float", second, "1700000000"},
		{"any", struct {
			A int
			B *big.Rat `json:"-"`
		}{A: 1}, `{"A":1}`},
		{"int", instant, "Truncate"}, {"float", int64(1<<53 + 1), "round it to"}, {"int", uint64(1 << 63), "the value must be an integer"},
		{"any", new(big.Int).Lsh(big.NewInt(1), 70), "1180591620717411303424 cannot be stored exactly"}, {"any", math.Inf(1), "NaN or infinity"},
		{"text", "caf\xe9", "not valid UTF-8; use []byte"}, {"any", map[string]int{"\xed\xa0\x80": 1}, "not valid UTF-8"},
		{"any", []any{big.NewRat(1, 3)}, "would be stored as {}"}, {"any", loop, "refers to itself"}, {"any", deep, "more than 64 deep"},
	} {
		typ := mustType(t, x.typ)
		b, err := typ.Encode(x.v)
		if err != nil {
			if json.Valid([]byte(x.want)) || !strings.Contains(err.Error(), x.want) || message.CodeOf(err) != message.InvalidArgument {
				t.Errorf("%s, %T: %v", x.typ, x.v, err)
			}
			continue
		}
		if got, err := typ.ToJSON(b); err != nil || string(got) != x.want {
			t.Errorf("%s, %T: %s, %v", x.typ, x.v, got, err)
		}
		back := reflect.New(reflect.TypeOf(x.v))
		err = typ.Decode(b, back.Interface())
		got := back.Elem().Interface()
		if at, ok := got.(time.Time); ok {
			got = at.UTC()
		}
		if err != nil || !reflect.DeepEqual(got, x.v) {
			t.Errorf("%s: %v reads back as %v, %v", x.typ, x.v, got, err)
		}
	}
}

func TestKeysAreExactOrRefused(t *testing.T) {
	k := must(ParseKey("name:text,at:int"))
	for text, want := range map[string]string{
		`["\ud800",1]`: "surrogate", "[\"\xff\",1]": "UTF-8", "\xff,1": "UTF-8", `["a",1]]`: "after the value",
		`["a",12345678901234567890]`: "not an integer", `a,1e-400`: "not an integer", `[]`: "0 of the 2 key columns",
	} {
		if b, err := k.Parse(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %x, %v", text, b, err)
		}
	}
	if b, err := k.From("[]"); err != nil || len(b) != 0 {
		t.Errorf("a listing from []: %x, %v", b, err)
	}
}

func TestOddPrefixes(t *testing.T) {
	for _, kind := range []string{"content", "bytes"} {
		k := must(ParseKey(kind))
		for prefix, want := range map[string]string{"7": "70", "aB": "ab", "abC": "abc0", "z": "", "abz": ""} {
			if b, err := k.From(prefix); hex.EncodeToString(b) != want || (err != nil) != (want == "") {
				t.Errorf("%s, %s: %x, %v", kind, prefix, b, err)
			}
		}
	}
}

func allocated(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func TestWorkIsLinear(t *testing.T) {
	members := func(n int) string {
		var b strings.Builder
		for i := range n {
			fmt.Fprintf(&b, `"%d":0,`, i)
		}
		return b.String()
	}
	for name, value := range map[string]func(n int) string{
		"a list under a long name":    func(n int) string { return `{"` + strings.Repeat("x", n) + `":[` + strings.Repeat("0,", n) + `0]}` },
		"an object under a long name": func(n int) string { return `{"` + strings.Repeat("x", n) + `":{` + members(n) + `"":0}}` },
		"a long number":               func(n int) string { return "1." + strings.Repeat("3", 10*n) },
		"a large exponent":            func(n int) string { return "1e" + strconv.Itoa(n*n) },
	} {
		cost := func(n int) uint64 {
			text := []byte(value(n))
			return allocated(func() { _, _ = anything.FromJSON(text) })
		}
		if small, large := cost(2000), cost(20000); large > 25*small {
			t.Errorf("%s: %d bytes allocated, and %d at ten times the size", name, small, large)
		}
	}
}

// sameJSON compares two JSON texts by value. It shares no code with the package: numbers are compared with math/big.
func sameJSON(a, b []byte) bool {
	var x, y any
	for text, to := range map[*[]byte]*any{&a: &x, &b: &y} {
		d := json.NewDecoder(bytes.NewReader(*text))
		d.UseNumber()
		if d.Decode(to) != nil {
			return false
		}
	}
	return reflect.DeepEqual(withFractions(x), withFractions(y))
}

var zero = regexp.MustCompile(`^-?[0.]+([eE]|$)`)

func withFractions(v any) any {
	switch v := v.(type) {
	case json.Number:
		if zero.MatchString(string(v)) { // math/big refuses a huge exponent
			return json.Number("0")
		}
		if r, ok := new(big.Rat).SetString(string(v)); ok {
			return json.Number(r.RatString())
		}
	case []any:
		for i := range v {
			v[i] = withFractions(v[i])
		}
	case map[string]any:
		for name := range v {
			v[name] = withFractions(v[name])
		}
	}
	return v
}

// checkExact checks TABLE7 and TABLE4 for one text, and reports whether the type accepted it.
func checkExact(t *testing.T, typ *Type, text []byte) bool {
	t.Helper()
	b, err := typ.FromJSON(text)
	if err != nil {
		if message.CodeOf(err) != message.InvalidArgument {
			t.Fatalf("%q: %#v", text, err)
		}
		return false
	}
	shown, err := typ.ToJSON(b)
	if err != nil || !json.Valid(text) || !sameJSON(text, shown) {
		t.Fatalf("%s: %q reads back as %s, %v", typ.name(), text, shown, err)
	}
	replacements := func(b []byte) int {
		return bytes.Count(b, []byte("�")) + bytes.Count(bytes.ToLower(b), []byte(`\ufffd`))
	}
	if replacements(shown) > replacements(text) {
		t.Fatalf("%s: %q reads back as %s", typ.name(), text, shown)
	}
	if again, err := typ.FromJSON(shown); err != nil || !bytes.Equal(again, b) {
		t.Fatalf("%s: %q is stored as %x, and %s as %x, %v", typ.name(), text, b, shown, again, err)
	}
	return true
}

var exactTypes = []string{"any", "float", "int", "text", `["float"]`, `{"*":"any"}`}

func TestRandomValuesRoundTrip(t *testing.T) {
	slow.Skip(t)
	for seed := range uint64(4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 0))
			for _, name := range exactTypes {
				typ, accepted := mustType(t, name), 0
				for range 500 {
					if checkExact(t, typ, []byte(randomValue(r, 2))) {
						accepted++
					}
				}
				if accepted == 0 {
					t.Errorf("%s accepted nothing", name)
				}
			}
			// What a program prints for a float64, and a decimal of up to 15 digits, are never refused.
			for range 1000 {
				f := math.Float64frombits(r.Uint64() &^ (1 << (52 + r.IntN(11)))) // finite
				for _, text := range [][]byte{mustJSON(f), fmt.Appendf(nil, "%d.%de%d", r.IntN(1e7), r.IntN(1e8), r.IntN(580)-290)} {
					if !checkExact(t, anything, text) || !checkExact(t, &Type{kind: "float"}, text) {
						t.Fatalf("%s was refused", text)
					}
				}
			}
		})
	}
}

func randomValue(r *rand.Rand, depth int) string {
	pick := func(of ...string) string { return of[r.IntN(len(of))] }
	some := func(most int, separator string, one func() string) string {
		all := make([]string, r.IntN(most+1))
		for i := range all {
			all[i] = one()
		}
		return strings.Join(all, separator)
	}
	digits := func(most int) string {
		return strconv.Itoa(1+r.IntN(9)) + some(most, "", func() string { return pick("0", "0", "1", "5", "9") })
	}
	text := func() string {
		return `"` + some(3, "", func() string {
			return pick("a", "é", "😀", `\ud83d`, `\ude00`, `\\`, `\u0000`, "\xff", "u", "\u2028")
		}) + `"`
	}
	switch kind := r.IntN(4 + min(depth, 2)); kind {
	case 0:
		return pick("", "-") + digits(22)
	case 1:
		return pick("", "-") + pick("0", digits(18)) + pick("", ".0", "."+digits(18)) + pick("", "e"+strconv.Itoa(r.IntN(40)-20), "E"+strconv.Itoa(r.IntN(900)-450))
	case 2:
		return text()
	case 3:
		return pick("null", "true", "9007199254740993", "9223372036854775808", "18446744073709551615", "18446744073709551616", "-9223372036854775809")
	case 4:
		return "[" + some(3, ",", func() string { return randomValue(r, depth-1) }) + "]"
	}
	return "{" + some(3, ",", func() string { return text() + ":" + randomValue(r, depth-1) }) + "}"
}

func FuzzValue(f *testing.F) {
	for _, s := range []string{`{"a":1}`, `[1,2.5,"x",null,true]`, `{"a":{"b":[{}]}}`, `1e5`, `"\ud800"`, `"\ud83d\ude00"`, `-0`, `{"a":1,"a":2}`,
		`12345678901234567890`, `1e-400`, `1e400`, `9007199254740993.0`, `0.1`, `{"a":1]`} {
		f.Add([]byte(s))
	}
	var types []*Type
	for _, name := range exactTypes {
		types = append(types, mustType(f, name))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		for _, typ := range types {
			checkExact(t, typ, text)
		}
	})
}

// A key that is accepted prints as one that parses to the same bytes, and a listing from it does not skip it.
func FuzzKey(f *testing.F) {
	for _, s := range []string{"a,1,00", `["a,b",-7,"ff"]`, `["\ud800",1,""]`, "[]", "abc", "\x00", strings.Repeat("0a", 32)} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, text string) {
		for _, kind := range []string{"text", "int", "bytes", "content", "a:text,b:int,c:bytes"} {
			k := must(ParseKey(kind))
			from, refused := k.From(text)
			b, err := k.Parse(text)
			if err != nil {
				continue
			}
			shown, err := k.Text(b)
			if again, _ := k.Parse(shown); err != nil || refused != nil || !bytes.Equal(again, b) || !bytes.HasPrefix(b, from) {
				t.Fatalf("%s: %q is %x, prints as %q and lists from %x: %v, %v", kind, text, b, shown, from, err, refused)
			}
		}
	})
}

// A type that CheckType accepts is the same type after the directory has stored it.
func FuzzType(f *testing.F) {
	for _, s := range []string{`"int"`, `{"a?":["text"],"b":"ref x?"}`, `{"*":"any"}`, `{"a??":"int"}`, `{"\ud800":"int"}`} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		if CheckType(text) != nil {
			return
		}
		typ := must(ParseType(text))
		if again, err := ParseType(typ.JSON()); err != nil || !reflect.DeepEqual(again, typ) {
			t.Fatalf("%q is stored as %s: %v", text, typ.JSON(), err)
		}
	})
}
