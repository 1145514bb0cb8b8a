package tablefile

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"golang.org/x/text/encoding/unicode"

	"dmalloc/internal/core/tables/csvtext"
	"dmalloc/message"
)

const people = `{"first_name":"text","pay":"float","age":"int?","on":"bool?"}`

func TestFilesAsSpreadsheetsSaveThem(t *testing.T) {
	const (
		want = "key,age,first_name,on,pay\na,30,Zoë,true,1234.5\nb,,\"B, Jr\",,2\n"
		tabs = "key\tage\tfirst_name\ton\tpay\r\na\t30\tZoë\tTRUE\t1234.5\r\nb\t\tB, Jr\t\t2\r\n"
	)
	utf16, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(tabs)
	s := schema(t, "text", people)
	for name, c := range map[string]struct {
		file string
		Options
	}{
		"mark and CRLF":   {file: "\ufeff" + strings.ReplaceAll(want, "\n", "\r\n")},
		"mark wins":       {"\ufeff" + want, Options{Encoding: "latin1"}},
		"CR":              {file: strings.ReplaceAll(want, "\n", "\r")},
		"tabs":            {file: tabs},
		"UTF-16":          {file: utf16},
		"legacy":          {strings.ReplaceAll(want, "ë", "\xeb"), Options{Encoding: "windows-1252"}},
		"German":          {file: "sep=;\nKEY;Age;First Name;On;Pay\na;30;Zoë;WAHR;1.234,50\nb;;B, Jr;;2,000\n"},
		"title and gaps":  {file: "Staff \"2030\",,,,,,\n,,,,,,\n\nkey,age,first_name,on,pay,,\n\na,30.0,Zoë,yes,\"1,234.5\",,\n,,,,,,\nb,,\"B, Jr\",,2,,\n \n"},
		"padded":          {file: "key, first_name, pay, age, on\na, Zoë, 1234.5, 30, true\nb, \"B, Jr\", 2"},
		"own key name":    {file: strings.Replace(want, "key", "id", 1)},
		"named key":       {"pay,login,first_name,on,age\n1234.5,a,Zoë,1,30\n2,b,\"B, Jr\",,\n", Options{Key: []string{"Login"}}},
		"flat JSON Lines": {`{"id":"a","age":30,"first_name":"Zoë","on":true,"pay":1234.5}` + "\r\n\r\n" + `{"id":"b","first_name":"B, Jr","pay":2,"on":null}`, Options{Key: []string{"id"}}},
	} {
		rows, err := read(c.file, s, c.Options)
		if got := write(t, CSV, s, rows); err != nil || got != want {
			t.Errorf("%s: got %q, %v", name, got, err)
		}
	}
}

func TestErrorsNameThePlace(t *testing.T) {
	const header = "key,first_name,pay,age\n"
	for _, c := range []struct{ file, want string }{
		{"Title\n\n" + header + "a,\"x\ny\",1,2\nb,x,1,two\n", `line 6, column 4 ("age"): "two" is not a number`},
		{header + "a,x,,1\n", `line 2, column 3 ("pay"): the cell is empty`},
		{header + ",x,1,1\n", `line 2, column 1 ("key"): the key is empty`},
		{header + "a,x\n", `line 2, column 3 ("pay"): the row ends before this column`},
		{header + "a,x,1,5,30\n", `line 2, column 5: the header has no name for the cell "30"`},
		{header + "a,\"x,1,1\nb,y,1,1\n", `line 2, column 2: the quoted cell is not closed`},
		{header + "a, \"x,y\",1\n", `line 2, column 2: a space precedes the quote`},
		{header + "a,x,1,NA\n", `line 2, column 4 ("age"): "NA" is not a value of this column's type; set the option "null" to NA`},
		{"a,x,1,1\n" + header, `line 2: "key,first_name,pay,age" names the table's columns, but the line above it looks like a row; set the option "header" to 2`},
		{header + "a,x,1,1.23457E+11\n", `line 2, column 4 ("age"): "1.23457E+11" is in scientific notation`},
		{header + "a,x,1,9223372036854775808\n", `is not a 64-bit integer`},
		{header + "a,x,9007199254740993,1\n", `line 2, column 3 ("pay"): the value must be a number, not 9007199254740993: a 64-bit float would round it`},
		{header + "a,x,1,1\n" + header, `line 3: the row repeats the header`},
		{header + strings.Repeat("k", 1014) + ",x,1,1\n", `line 2, column 1: the key is 1016 bytes long`},
		{header + "a," + strings.Repeat("x", message.MaxValue) + ",1,1\n", `line 2: the value is 1000`},
		{header + strings.Repeat(",", csvtext.MaxCells), `line 2: the row has more than 16384 cells`},
		{"key,first_name,pay,agee\n", `line 1, column 4: the table has no column "agee"`},
		{"sku,first_name,pay,Remarks\n", `line 1, column 4: the table has no column "Remarks" (its columns are "key", "age", "first_name", "on", "pay"); rename or remove it, and the first column, "sku", will be the key`},
		{"first_name,sku,pay,Remarks\n", `line 1, column 2: the table has no columns "sku", "Remarks" (`},
		{"key,pay,a,b,c,d,e,f,g\n", `no columns "a", "b", "c", "d", "e" and 2 more`},
		{"sku,first_name,pay,PAY\n", `line 1, column 4: the header has "PAY" twice`},
		{"key,first_name,pay,PAY\n", `line 1, column 4: the header has "PAY" twice`},
		{"key,first_name\n", `line 1: the header lacks the column "pay"`},
		{"a,x,1\n", `no header that names the table's columns; add the line "key,age,first_name,on,pay"`},
		{"key,first_name,pay,expires\na,x,1,2030-01-01 12:00\n", `line 2, column 4 ("expires"): invalid deadline`},
		{header + "a,Zo\xeb,1,1\n", `line 2: the text is not valid UTF-8; save the file as UTF-8, or name its encoding`},
		{"k\x00e\x00y\x00\n\x00", `without a byte-order mark does; save it as UTF-8, or name its encoding; set the option "encoding" to utf-16le`},
		{header + "a,x,\"1,234\",1\n", `line 2, column 3 ("pay"): "1,234" is ambiguous, because the decimal mark may be a point or a comma; set the option "decimal" to point for 1234, or comma for 1.234`},
		{header + "a,x,1,1.000\n", `"1.000" is ambiguous`},
		{header + "a,x,1.234,1\nb,x,\"1,5\",1\n", `line 2, column 3 ("pay"): "1.234" is ambiguous`},
		{"key;first_name;pay\na;x;1.234\n", `"1.234" is ambiguous`},
		{"key;first_name;pay\na;x;1.234\nb;x;1.5\nc;x;1,5\n", `"1.234" is ambiguous`},
		{header + "a,x,1,1\n(1 row)\n", `line 3: the row has only one cell`},
		{"# note\n{}", "line 1, column 1: invalid JSON: comments are not allowed"},
		{"PK\x03\x04", "save the sheet as CSV"},
		{"[\n {}]", "the file is a JSON array"},
		{"{\n\"key\":1}", "line 1, column 2: invalid JSON: unexpected end of the text; each object must be on a single line"},
		{"\n" + `{"key":"é","value":{"first_name":"x","pay":"1"}}`, `line 2, column 20: field "pay" must be a number`},
		{`{"key":"a","first_name":"x","pay":"1"}`, `line 1, column 35: field "pay"`},
		{`{"value":{}}`, `line 1: the member "key" is missing`},
	} {
		_, err := read(c.file, schema(t, "text", people), Options{})
		if message.CodeOf(err) != message.InvalidArgument || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%.80q: got %v, want %s", c.file, err, c.want)
		}
	}
}

func TestReadErrorIsNotAnEnd(t *testing.T) {
	for _, row := range []string{"key,value\n" + strings.Repeat("a,1\n", sampleSize/4), strings.Repeat(`{"key":"a","value":1}`+"\n", sampleSize/20)} {
		f, _ := Open(func(string) io.Reader {
			return io.MultiReader(strings.NewReader(row), iotest.ErrReader(io.ErrClosedPipe))
		}, Options{})
		if _, err := f.Read(schema(t, "text", "int"), func(Row) error { return nil }); err != io.ErrClosedPipe {
			t.Errorf("%.20q: got %v", row, err)
		}
	}
}

func TestInferKeepsValues(t *testing.T) {
	for _, c := range []struct{ file, keys, typ string }{
		{"key,value\na,1\n", "text", `"int"`},
		{"key,n,expires\n1,1,2030-01-01T00:00:00.000Z\n2,2,\n", "int", `{"n":"int"}`},
		{"id,expires\n1,2001-01-01T00:00:00Z\n", "id:int", `{"expires":"text"}`},
		{"id\n007\n8\n", "id:text", `{}`},
		{"id,zip,phone,code,ip,long,list\na,007,+4930,12E3,10.100.200.123,12345678901234567890,\"1,2\"\n", "id:text",
			`{"code":"text","ip":"text","list":"text","long":"text","phone":"text","zip":"text"}`},
		{"id,big,mixed\na,9007199254740993,9007199254740993\nb,1,0.5\n", "id:text", `{"big":"int","mixed":"text"}`},
		{"Report 2030\n\nUser Name;Price;Paid?;Note;;\nb;1,5;TRUE;;;\nc;2;false;x;;\n", "User_Name:text", `{"Note":"text?","Paid":"bool","Price":"float"}`},
		{"id;n;ip\na;1.500.000;10.100.200.123\nb;2;\n", "id:text", `{"ip":"text?","n":"int"}`},
		{"Exported:,today\n\nid,a,b\nx,1,2\n", "id:text", `{"a":"int","b":"int"}`},
		{`{"key":1,"name":"x"}`, "int", `"any"`},
		{"id,version,python,list,ports,date\na,1.10,3.10,\"10,20,300\",\"80,443\",2030-01-31\nb,1.1,3.9,\"11,21,301\",22,2030-02-01\n", "id:text",
			`{"date":"text","list":"text","ports":"text","python":"text","version":"text"}`},
		{"id,price,pandas,people,c,digits\na,12.50,5.0,\"1,050\",0.10000000000000001,0.12345678901234567890\nb,3.00,5.25,\"7,000,000\",1.000000000000000056e-01,1\n", "id:text",
			`{"c":"float","digits":"text","pandas":"float","people":"text","price":"float"}`},
		{"id,ubuntu,age,note\na,22.04,18-,(1)\nb,22.10,65-,(2)\nc,20,40,\n", "id:text", `{"age":"text","note":"text?","ubuntu":"text"}`},
		{"id;version;n\na;1.10;1.5\nb;1.1;1.234\n", "id:text", `{"n":"float","version":"text"}`},
		{"id,n\na,\"1,000\"\n", "id:text", `{"n":"text"}`},
		{"id,n,n,n_2,n?,*\na,1,2,3,4,5\n", "id:text", `{"column6":"int","n":"int","n_2":"int","n_3":"int","n_4":"int"}`},
		{"key1,key2,value\na,1,x\na,2,y\n", "key1:text,key2:int", `"text"`},
	} {
		x, err := load(t, c.file, nil, Options{})
		if err != nil || x.schema.Key.String() != c.keys || string(x.schema.Type.JSON()) != c.typ || len(x.rows) == 0 {
			t.Errorf("%q: got %s, %v", c.file, created(t, c.file), err)
		}
	}
	for file, want := range map[string]string{
		"id;n\na;1,234\n": "is ambiguous", "a,1\nb,2\n": "looks like data", "": "empty file",
		"root:x:0:root:/root\nann:x:1:Ann,,,:/home/ann\nbob:x:2:Bob,,,:/home/bob\n": "may be a title, or part of a file with one column",
	} {
		if _, err := load(t, file, nil, Options{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", file, err, want)
		}
	}
}

func TestNumberNotations(t *testing.T) {
	s := schema(t, "text", "float")
	for cell, want := range map[string]string{
		"(35)": "-35", "35-": "-35", "−35": "-35", "+35": "35", "０．２５": "0.25", ",5": "0.5", "0,234": "0.234", "1,5E+3": "1500",
		"1\u202f234,5": "1234.5", "1'234.5": "1234.5", "12,34,567.5": "1234567.5", "1.234.567": "1234567",
		"0.10000000000000001": "0.1", "1.000000000000000056e-01": "0.1", "0.10000000000000002": "0.10000000000000002", "0.100000000000000001": "",
		"1,2,3": "", "12 34": "", "1.234,5.6": "", "(-1)": "", "-": "", "5%": "", "0x10": "", "NaN": "",
	} {
		rows, err := read("key;value\na;"+cell, s, Options{})
		if got := write(t, CSV, s, rows); (err != nil) != (want == "") || err == nil && got != "key,value\na,"+want+"\n" {
			t.Errorf("%s: got %q, %v", cell, got, err)
		}
	}
}

func TestNotesExplainSurprises(t *testing.T) {
	const file = "Sales\nid,n\na,1\nb,n/a\nc,1\n"
	x, err := load(t, file, nil, Options{})
	want := `chose the type text for 1 column (not all cells are numbers; if values are missing, drop the table and set the option "null" to n/a) at line 4, column 2 ("n"): "n/a"
skipped 1 line (above the table) at line 1: "Sales"`
	if got := strings.Join(x.Notes, "\n"); err != nil || got != want {
		t.Errorf("got %s, %v", got, err)
	}
}

func TestAssumedHeaderIsNoted(t *testing.T) {
	for file, want := range map[string]bool{"ann,Leeds\nbob,Bath\n": true, "name,age\nbob,41\n": false, "key,city\nbob,Bath\n": false} {
		if got := created(t, file); strings.Contains(got, "assumed that line 1 names the columns") != want {
			t.Errorf("%q: got %s", file, got)
		}
	}
}

func TestOneLineDoesNotChangeTheOthers(t *testing.T) {
	const (
		plain   = `{"key":"e","value":1}` + "\n"
		ttl     = `{"key":"c","value":1,"ttl":"30s"}` + "\n"
		typo    = `{"key":"c","valeu":1}` + "\n"
		unit    = `{"key":"c","value":1,"unit":"m"}` + "\n"
		measure = `{"value":"int","unit":"text?"}`
	)
	for _, c := range []struct {
		keys, typ, file string
		key             []string
		want            string // in the error or in the export
	}{
		{"text", "any", ttl + plain, nil, `line 1: unknown member "ttl"; a file holds deadlines, not times to live, so remove it or replace it with "expires"`},
		{"text", "any", plain + ttl, nil, `line 2: unknown member "ttl"`},
		{"text", `{"*":"any"}`, unit, nil, `line 1: unknown member "unit"`},
		{"text", "any", `{"key":"c","value":1,"version":7,"type":0,"size":1,"ms_left":900}`, nil, `line 1: unknown member "ms_left"; a file holds deadlines`},
		{"text", "any", `{"key":"e","value":1,"version":7,"type":0,"size":1}`, nil, plain},
		{"text", "any", `{"key":"e","version":7,"type":0,"size":1}`, nil, `the member "value" is missing`},
		{"text", "any", `{"key":"e","value":1,"version":"2.1","type":"mb"}`, nil, `unknown member "type"; a row has "key", "value" and optionally "expires"; to store each whole object as a value, set the option "key" to key`},
		{"text", "any", `{"key":"e","value":1,"version":7}`, nil, `unknown member "version"`},
		{"text", "any", `{"key":"e","value":[0.10000000000000001]}`, nil, `{"key":"e","value":[0.1]}`},
		{"text", "any", `{"key":"e","value":1152921504606846976.0}`, nil, `{"key":"e","value":1152921504606846976}`},
		{"text", "any", typo + plain, nil, `line 2: the row has the form {"key":…,"value":…}, but line 1 is a flat object`},
		{"text", "any", plain + typo, nil, `line 2: unknown member "valeu"`},
		{"text", "any", plain + unit, []string{"key"}, `{"key":"e","value":{"value":1}}`},
		{"id:text", "any", `{"id":"e","value":1,"unit":"m"}`, nil, `{"key":"e","value":{"unit":"m","value":1}}`},
		{"text", measure, plain + unit, nil, `{"key":"e","value":{"value":1}}`},
		{"text", measure, unit + plain, nil, `{"key":"e","value":{"value":1}}`},
	} {
		s := schema(t, c.keys, c.typ)
		if got := outcome(t, JSONLines, c.file, s, Options{Key: c.key}); !strings.Contains(got, c.want) {
			t.Errorf("%s into %s: got %s, want %s", c.file, c.typ, got, c.want)
		}
	}
}

// outcome returns the error of reading a file, or else its rows in the given format.
func outcome(t *testing.T, format, file string, s Schema, o Options) string {
	t.Helper()
	rows, err := read(file, s, o)
	if err != nil {
		return err.Error()
	}
	return write(t, format, s, rows)
}

// created returns what an import with the option "create" gives: the value type, the notes, and the outcome.
func created(t *testing.T, file string) string {
	t.Helper()
	x, err := load(t, file, nil, Options{})
	if err != nil {
		return err.Error()
	}
	return string(x.schema.Type.JSON()) + "\n" + strings.Join(append(x.Notes, write(t, CSV, x.schema, x.rows)), "\n")
}

func TestOnlyExportsAndOptionsMakeDeadlines(t *testing.T) {
	const stamp, other = "2030-01-01T00:00:00.000Z", "2030-01-01T00:00:00Z"
	for _, c := range []struct{ file, expires, want string }{
		{"key,a,b,expires\nk,1,2," + stamp, "", "expires"},
		{"_key,expires,key,_expires\nk,1,2," + stamp, "", "_expires"},
		{"key,a,b,expires\nk,1,2," + stamp, None, ""},
		{"key,b,a,expires\nk,1,2," + stamp, "", ""},
		{"key;a;expires\nk;1;" + stamp, "", ""},
		{"key,a,Expires\nk,1," + stamp, "", ""},
		{"id,a,expires\nk,1," + stamp, "", ""},
		{"key,a,expires\nk,1," + other, "", ""},
		{"key,a,expires\nk,1,30s", "", ""},
		{"key,value,expires\nk,1," + other, "", "expires"},
		{"key;value;expires;\nk;1;2030-01-01 01:00:00+01:00;", "", "expires"},
		{"key,value,expires\nk,1," + other, None, ""},
		{"key,value,expires\nk,1,2030-01-01", "", ""},
		{`{"key":"k","value":1,"expires":"` + other + `"}`, "", "expires"},
		{"id,until,a\nk," + other + ",1", "until", "until"},
		{`{"key":"k","value":1,"expires":"` + stamp + `"}`, "", "expires"},
		{`{"key":"k","value":1,"expires":"` + other + `"}`, "expires", "expires"},
		{`{"key":"k","value":1,"unit":"m","expires":"` + stamp + `"}`, "", ""},
		{`{"key":"k","until":"` + other + `"}`, "until", "until"},
	} {
		x, err := load(t, c.file, nil, Options{Expires: c.expires})
		if err != nil || x.Expires != c.want || (x.rows[0].Deadline != 0) != (c.want != "") {
			t.Errorf("%q: deadlines in %q, %v", c.file, x.Expires, err)
		}
	}
	if got := created(t, `{"key":"k","value":1,"expires":"soon"}`); !strings.Contains(got, "to store each whole object as a value") {
		t.Error(got)
	}
	for _, cell := range []string{"2030-01-01 12:00:00", "2030-01-01", "30s", "1.000"} {
		_, err := load(t, "key,value,expires\na,1,"+cell+"\n", nil, Options{Expires: "expires"})
		if err == nil || !strings.Contains(err.Error(), `line 2, column 3 ("expires"): invalid deadline`) {
			t.Errorf("%s: got %v", cell, err)
		}
	}
	const file = "key,expires,value\na,30s,1\n"
	if got := outcome(t, CSV, "key,value,expires\na,1,30s\n", schema(t, "text", `{"value":"int","expires":"text"}`), Options{}); got != file {
		t.Errorf("a table with the field: got %s", got)
	}
}

func TestInferReadsNegativeNumbersOfAccountantsOnRequest(t *testing.T) {
	for file, want := range map[string]string{
		"key,value\na,1\nb,(35)\nc,35-\n": "key,value / a,1 / b,-35 / c,-35",
		"key;value\na;2,50-\n":            "key,value / a,-2.5",
		"key,value\n(1),(030)\n":          "key,value / (1),(030)",
	} {
		if x, err := load(t, file, nil, Options{Decimal: Comma}); err != nil || exported(t, x) != want {
			t.Errorf("%q: got %v, %v", file, x.rows, err)
		}
		if got := created(t, file); !strings.HasPrefix(got, `"text"`) {
			t.Errorf("%q without the option: got %s", file, got)
		}
	}
}

func TestInferNotesJSONCells(t *testing.T) {
	const file = "key,value\na,-5\nb,\"\"\"true\"\"\"\n" // the export of -5 and "true" under the type any
	if got := created(t, file); !strings.HasPrefix(got, "\"text\"\nchose the type text for 1 column (cells look like JSON") {
		t.Error(got)
	}
	if got := created(t, "key,value\na,[draft]\n"); got != "\"text\"\nkey,value\na,[draft]\n" {
		t.Error(got)
	}
}
