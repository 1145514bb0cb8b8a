package tablefile

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
)

// described returns the error of an import, or its value type, its notes and its rows.
func described(t *testing.T, file string, s *Schema, o Options) string {
	x, err := load(t, file, s, o)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("%s %s %s", x.schema.Type.JSON(), x.Notes, exported(t, x))
}

func TestEachColumnHasItsDecimalMark(t *testing.T) {
	const asks = `is ambiguous, because the decimal mark may be a point or a comma; set the option "decimal"`
	s := schema(t, "text", `{"a":"float","b":"float"}`)
	filler := strings.Repeat(strings.Repeat("k", 300)+";1;1\n", sampleSize/300)
	for file, want := range map[string]string{
		"key\ta\tb\nx\t3,4\t1.250\n":                        asks,
		"key,a,b\nx,\"19,99\",1.250\ny,\"5,90\",12.300\n":   asks,
		"key;a;b\nx;3.4;1,050\n":                            asks,
		"key;a;b\nx;3;1.250\n" + filler + "y;3,4;1\n":       asks,
		"key;a;b\nx;1.234;1.234\n" + filler + "y;2,5;2.5\n": "x,1234,1.234 /",
		"key,a,b\nx,\"2,5\",1.234\ny,1,2.5\n":               ",1.234 /",
	} {
		for _, table := range []*Schema{nil, &s} {
			if got := described(t, file, table, Options{}); !strings.Contains(got, want) {
				t.Errorf("%.40q: got %.300s, want %s", file, got, want)
			}
		}
	}
}

// Another column may raise a question, but it never changes a value. It answers a question only about a separator that it has too.
func TestOtherColumnsChangeNoNumber(t *testing.T) {
	s := schema(t, "text", `{"a":"float","b":"float"}`)
	for seed := range uint64(200) {
		g := generator{rand.New(rand.NewPCG(seed, 2))}
		delimiter, table := pick(g, ",", ";", "\t"), pick(g, nil, &s)
		cell := func() string {
			return pick(g, "7", "1.250", `"1,250"`, `"1,050"`, `"3,4"`, "3.4", "5.90", "0.125", "1.250.000")
		}
		column := func(file, decimal string) (values []any, err error) {
			x, err := load(t, strings.ReplaceAll(file, " ", delimiter), table, Options{Quote: "double", Decimal: decimal})
			for _, r := range x.rows {
				v, _ := x.schema.Type.Export(r.Value)
				values = append(values, v.(map[string]any)["a"])
			}
			return values, err
		}
		layout := "key a b\nx " + cell() + " %s\ny " + cell() + " %s\n"
		other := []string{cell(), cell()}
		file := fmt.Sprintf(layout, other[0], other[1])
		got, err := column(file, "")
		if errors.As(err, new(*Question)) {
			continue
		}

		aloneFile := fmt.Sprintf(layout, "1", "2")
		want, alone := column(aloneFile, "")
		if errors.As(alone, new(*Question)) {
			want, alone = column(aloneFile, markThatExplains(other, aloneFile))
		}
		if err != nil || alone != nil || fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("seed %d: %q with %q: got %v, %v; want %v, %v", seed, file, delimiter, got, err, want, alone)
		}
	}
}

func TestMarkOfOtherColumnsGetsANote(t *testing.T) {
	const note = `used the decimal point of other columns for line 2, column 3 ("b"): "1.859"`
	s := schema(t, "text", `{"a":"float","b":"float"}`)
	for lastCell, wantNote := range map[string]bool{"1.799": true, "1.8": false} {
		for _, table := range []*Schema{nil, &s} {
			got := described(t, "key;a;b\nx;3.4;1.859\ny;12.5;"+lastCell+"\n", table, Options{})
			if !strings.Contains(got, "x,3.4,1.859") || strings.Contains(got, note) != wantNote {
				t.Errorf("above %s: got %s, want the number 1.859, and a note: %v", lastCell, got, wantNote)
			}
		}
	}
}

// markThatExplains returns the decimal mark that some cells prove, provided that they have each separator of a file. Otherwise it
// returns "".
func markThatExplains(cells []string, file string) (mark string) {
	proofs := map[string]string{`"3,4"`: Comma, "1.250.000": Comma, "3.4": Point, "5.90": Point, "0.125": Point}
	unexplained := separatorsOf(file)
	for _, cell := range cells {
		proven, ok := proofs[cell]
		if !ok {
			continue
		}
		if mark != "" && mark != proven {
			return ""
		}
		mark = proven
		unexplained &^= separatorsOf(cell)
	}
	if unexplained != 0 {
		return ""
	}
	return mark
}

func TestTrailingZeros(t *testing.T) {
	for cells, want := range map[string]string{
		"19.99 5.90": "float", "5.90": "float", "1.250 2.125": "float",
		"1.10 1.9": "text", "1.10 2": "text", "01.10 02.25": "text", `"3.10" 3.11`: "text", `"19.99" "5.90"`: "text",
	} {
		if got := created(t, "id,value\na,"+strings.ReplaceAll(cells, " ", "\nb,")); !strings.HasPrefix(got, `"`+want) {
			t.Errorf("%s: got %s, want %s", cells, got, want)
		}
	}
}

func TestTabsIntoAnExistingTable(t *testing.T) {
	s := schema(t, "text", "text")
	for cell, want := range map[string]string{
		`"Heroes"`:        "may enclose the cell or belong to it",
		`C:\temp`:         "backslashes may begin escapes",
		`\\nas\temp`:      "backslashes may begin escapes",
		`C:\Users\tom`:    `[] key,value / a,C:\Users\tom /`,
		`27" monitor`:     `[] key,value / a,"27"" monitor" /`,
		`"Nut, small"`:    `[] key,value / a,"Nut, small" /`,
		`C:\\temp`:        "backslashes may begin escapes",
		`\N`:              "backslashes may begin escapes",
		"\"Wait\nb\t12\"": "may enclose the cell or belong to it",
	} {
		if got := described(t, "key\tvalue\na\t"+cell+"\nz\tx\n", &s, Options{}); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", cell, got, want)
		}
	}
}

func TestRowsLongerThanTheSample(t *testing.T) {
	s, line := schema(t, "text", "text"), strings.Repeat("x", sampleSize/16)
	for name, rest := range map[string]string{
		"one line":   strings.Repeat(line, 17) + "\n",
		"CR":         strings.Repeat(line, 17) + "\r",
		"many lines": `"` + strings.Repeat(line+"\n", 17) + "\"\n",
		"half":       strings.Repeat(line, 9) + "\n",
	} {
		file := "ann," + rest + "bob," + strings.ToUpper(rest)
		for _, table := range []*Schema{nil, &s} {
			if x, err := load(t, file, table, Options{Header: None}); err != nil || len(x.rows) != 2 {
				t.Errorf("%s: %d rows, %v", name, len(x.rows), err)
			}
			if x, err := load(t, "id,value"+rest[len(rest)-1:]+file, table, Options{}); err != nil || len(x.rows) != 2 {
				t.Errorf("%s with a header: %d rows, %v", name, len(x.rows), err)
			}
			if got := described(t, file, table, Options{}); !strings.Contains(got, `"header" to none`) {
				t.Errorf("%s without options: %.200s", name, got)
			}
		}
	}
}

func TestDecimalCommasBetweenCommasGetANote(t *testing.T) {
	if got := described(t, "sku,price\nA,\"1,50\"\nB,\"12,00\"\n", nil, Options{}); !strings.Contains(got, `set the option "decimal" to comma`) {
		t.Errorf("got %s", got)
	}
	if got := described(t, "key,a,b\nx,n/a,1.250\ny,\"3,75\",2.500\n", nil, Options{}); !strings.Contains(got, `"1.250" is ambiguous`) {
		t.Errorf("with a missing value: got %s", got)
	}
}
