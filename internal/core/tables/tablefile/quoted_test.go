package tablefile

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

// TABLEFILE6, whatever the delimiter, the cell's neighbors, and the way in which they are quoted.
func TestQuotedCellsReadBackAsWritten(t *testing.T) {
	cells := []string{
		"3.10", "2.0", "4.00", "-1.10", "1.1230", "1,050", "1,234.5", "2,5", "1.234", "1 234.5", ".5", "(35)", "35-", "１２", " 5", " ",
		"0.10000000000000001", "1e-07", "TRUE", "False", "7", "3.12", "true", "9007199254740993",
	}
	neighbors := []string{"7", `"7"`, "4.00", `"3.12"`, "true", "1.234.567"}
	anything := schema(t, "text", `{"a":"any","b":"any"}`)
	for _, delimiter := range []string{",", ";", "\t"} {
		for _, cell := range cells {
			for _, neighbor := range neighbors {
				file := strings.ReplaceAll(fmt.Sprintf("\"id\"|\"a\"|\"b\"\nx|\"%s\"|%s\ny|%[2]s|%[2]s\n", cell, neighbor), "|", delimiter)
				for _, table := range []*Schema{nil, &anything} {
					x, err := load(t, file, table, Options{})
					if err != nil {
						if cell != " " && !errors.As(err, new(*Question)) { // the type any has no blank cells
							t.Errorf("%q: %v", file, err)
						}
						continue
					}
					value, _ := x.schema.Type.Export(x.rows[0].Value)
					if got := fmt.Sprint(value.(map[string]any)["a"]); got != cell {
						t.Errorf("%q into %s: the cell %q reads back as %q", file, x.schema.Type.JSON(), cell, got)
					}
				}
			}
		}
	}
}

func TestQuotedCellsThatBecomeOtherTypes(t *testing.T) {
	for _, c := range []struct{ cell, decimal, want string }{
		{"7", "", "int"},
		{"3.12", "", "float"},
		{"true", "", "bool"},
		{"3.10", Point, "float"},
		{"1,050", Point, "int"},
		{"TRUE", Point, "text"},
	} {
		got := described(t, "\"id\",\"value\"\n\"a\",\""+c.cell+"\"\n", nil, Options{Decimal: c.decimal})
		if !strings.HasPrefix(got, `"`+c.want+`"`) {
			t.Errorf("%q with the decimal mark %q: got %s, want the type %s", c.cell, c.decimal, got, c.want)
		}
	}
}

// A header that is one cell short may lack its first name or its last. Only R's way of quoting shows which.
func TestShortHeaderNeverShiftsColumnsSilently(t *testing.T) {
	const note = "their first cells were read as row names"
	for _, delimiter := range []string{",", ";", "\t", "|"} {
		for layout, asks := range map[string]bool{
			`item count / tea 50 1 / jam 70 2`:         true,
			`"item" "count" / 1 50 1 / 2 70 2`:         true,
			`"item" "count" / "a" 50 1 / "b" 70 2`:     false,
			`item count / "tea" 50 1 / "cheese" 70 22`: true,
		} {
			file := strings.NewReplacer(" / ", "\n", " ", delimiter).Replace(layout) + "\n"
			if _, err := load(t, file, nil, Options{}); errors.As(err, new(*Question)) != asks {
				t.Errorf("%q: got %v, want a question: %v", file, err, asks)
			}
			if got := described(t, file, nil, Options{Header: "1", Quote: "double"}); !strings.Contains(got, note) {
				t.Errorf("%q with the option Header: got %s, want a note on the row names", file, got)
			}
		}
	}
}
