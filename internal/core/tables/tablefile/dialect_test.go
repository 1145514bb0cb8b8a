package tablefile

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
)

// exported returns the rows of an import as one line.
func exported(t *testing.T, x loaded) string {
	return strings.ReplaceAll(strings.TrimSpace(write(t, CSV, x.schema, x.rows)), "\n", " / ")
}

// TABLEFILE3: ordinary files need no option, an ambiguous file asks, and the answer gives the rows. The file can then be imported
// again into the table that it has created.
func TestOneReadingOrAQuestion(t *testing.T) {
	for _, c := range []struct{ file, answers, want string }{
		// Delimiters
		{"id,tags\n1,red|green|blue\n2,small|round|soft\n", "", "id,tags / 1,red|green|blue / 2,small|round|soft"},
		{"id;price\na;1,5\nb;2,5\n", "", "id,price / a,1.5 / b,2.5"},
		{"Prices, March\nid;price\na;1,5\n", "", "id,price / a,1.5"},
		{"last, first\tage\nLee, Ann\t30\n", "", `key,age / "Lee, Ann",30`},
		{"id;price,eur\na;1,5\n", "delimiter=semicolon", `id,"price,eur" / a,1.5`},
		{"id;\"a,b\"\nx;\"c,d\"\n", "", `id,"a,b" / x,"c,d"`},
		{"key,x;y\na,b;c\n", "", "key,x;y / a,b;c"},
		{"name\nann\na|b\nbob\n", "", "name / ann / a|b / bob"},
		{"tags\nred|green\nblue|pink\n", "delimiter=tab", "tags / red|green / blue|pink"},
		{"name\nLee, Ann\nRay, Bob\n", "delimiter=tab", `name / "Lee, Ann" / "Ray, Bob"`},
		{"name\nAnn Lee\nBob Ray\n", "", "name / Ann Lee / Bob Ray"},
		{"id   n\n a  10\n b   2\n", "delimiter=space", "id,n / a,10 / b,2"},
		{"+----+------+\n| id | name |\n+----+------+\n|  1 | Ann  |\n+----+------+\n", "", "id,name / 1,Ann"},
		{"| id | name |\n|---:|------|\n| a | Ann |\n", "", "id,name / a,Ann"},
		// Quotes
		{"'OBS' 'GPA'\n1 2.66\n2 2.89\n", "quote=single", "OBS,GPA / 1,2.66 / 2,2.89"},
		{"id\ts\tn\n1\t\\N\t\\N\n2\tC:\\\\dir\\tx\t5\n3\t\t6\n", "quote=escape", "id,n,s / 1,, / 2,5,C:\\dir\tx / 3,6,\"'\"\"\"\"\""},
		{"id\ts\n1\t\"a\\\nb\\\tc\n", "quote=escape", "id,s / 1,\"\"\"a / b\tc\""},
		{"id\ts\n1\tC:\\temp\n", "quote=none", `id,s / 1,C:\temp`},
		{"id\ts\n1\tC:\\temp\n2\tC:\\New\n", "", `id,s / 1,C:\temp / 2,C:\New`},
		{"id,s,n\n1,\"\",\"\"\n2,,5\n", "", `id,n,s / 1,,"'""""" / 2,5,`},
		{`"id","s","n"` + "\n" + `"1","",""` + "\n" + `"2","x","5"`, "", "id,n,s / 1,, / 2,5,x"},
		{"sku\tname\na1\t27\" monitor\na2\tcable\n", "", `sku,name / a1,"27"" monitor" / a2,cable`},
		{"sku,name\na1,27\" monitor\n", "", `sku,name / a1,"27"" monitor"`},
		{"id\ttext\na\t\"Wait\nb\tplain\nc\t12\"\n", "quote=none", `id,text / a,"""Wait" / b,plain / c,"12"""`},
		{"id\ttext\na\t\"Heroes\"\nb\tLow\n", "quote=none", `id,text / a,"""Heroes""" / b,Low`},
		{"id\ttext\na\t\"Yes\" he said\n", "", `id,text / a,"""Yes"" he said"`},
		{"id\ttext\na\t\"two\nlines\"\nb\tx\n", "", `id,text / a,"two / lines" / b,x`},
		{"id\ttext\na\t\"5\"\" disk\"\nb\tx\n", "", `id,text / a,"5"" disk" / b,x`},
		{"id\ttext\na\t\"Lee, Ann\"\nb\tx\n", "", `id,text / a,"Lee, Ann" / b,x`},
		{"id\ttext\n" + strings.Repeat("\n", sampleSize) + "a\t\"Wait\nb\t12\"\n", "quote=double", "id,text / a,\"Wait / b\t12\""},
		{"'id','text'\n'a','x,''y'\n", "quote=single", `id,text / a,"x,'y"`},
		{"id\tfrom\tto\na\t\"x\t12\"\n", "quote=none", `id,from,to / a,"""x","12"""`},
		// Headers
		{"name,city\nann,Leeds\n", "", "name,city / ann,Leeds"},
		{"ann,30,Leeds\nbob,41,Bath\n", "header=none", "column1,column2,column3 / ann,30,Leeds / bob,41,Bath"},
		{"ann,2030-01-31\nbob,2031-02-01\n", "header=none", "column1,column2 / ann,2030-01-31 / bob,2031-02-01"},
		{"a1,bolt\na2,nut\n", "header=none", "column1,column2 / a1,bolt / a2,nut"},
		{"ann,a@x.org\nbob,b@x.org\n", "header=none", "column1,column2 / ann,a@x.org / bob,b@x.org"},
		{"ann,Leeds\nbob,Bath\ncat,Leeds\n", "header=none", "column1,column2 / ann,Leeds / bob,Bath / cat,Leeds"},
		{"ann,1990,2020\nbob,1985,2011\n", "header=none", "column1,column2,column3 / ann,1990,2020 / bob,1985,2011"},
		{"ann,\nbob,2\ncat,3\n", "header=none", "column1,column2 / ann, / bob,2 / cat,3"},
		{"ann,NA\nbob,3\n", "header=none", "column1,column2 / ann,NA / bob,3"},
		{"ann,,x\nbob,3,y\n", "header=none", "column1,column2,column3 / ann,,x / bob,3,y"},
		{"year,NA,EU\n2020,3,4\n", "", "year,EU,NA / 2020,4,3"},
		{"150,4,setosa,versicolor,virginica\n5.1,3.5,1.4,0.2,0\n", "header=1", "key,4,setosa,versicolor,virginica / 5.1,3.5,1.4,0.2,0"},
		{"country,2019,2020\nPeru,12,15\n", "", "country,2019,2020 / Peru,12,15"},
		{"country,2020\nPeru,12\n", "header=1", "country,2020 / Peru,12"},
		{"team,0,1,2,3,4\na,5,5,5,5,5\n", "", "team,0,1,2,3,4 / a,5,5,5,5,5"},
		{"0,1,2,3,4\n1,2,3,4,5\n", "header=none", "column1,column2,column3,column4,column5 / 0,1,2,3,4 / 1,2,3,4,5"},
		{"ann,1,2,3\nbob,4,5,6\n", "header=none", "column1,column2,column3,column4 / ann,1,2,3 / bob,4,5,6"},
		{"Men,Women,\nx,y,z\n1,2,3\n", "header=2", "x,y,z / 1,2,3"},
		{",name,age\n0,ann,30\n", "", "column1,age,name / 0,30,ann"},
		{",0,1\n0,5,6\n1,7,8\n", "", "column1,0,1 / 0,5,6 / 1,7,8"},
		{",x\n0,5\n", "", "column1,x / 0,5"},
		{",id,n\n,a,5\n", "", "id,n / a,5"},
		{"\"name\" \"age\"\n\"1\" \"Ann Lee\" 30\n\"2\" \"bob\" 41\n", "", "column1,age,name / 1,30,Ann Lee / 2,41,bob"},
		{"mpg\tcyl\nMazda\t21\t6\nFiat\t32\t4\n", "header=1", "column1,cyl,mpg / Mazda,6,21 / Fiat,4,32"},
		{"name,age\n1,ann,30\n2,bob,41\n", "header=1", "column1,age,name / 1,30,ann / 2,41,bob"},
		// Titles and comments
		{"Staff\nname,city\nann,Leeds\n", "delimiter=comma", "name,city / ann,Leeds"},
		{"Staff\n\nname,city\nann,Leeds\n", "", "name,city / ann,Leeds"},
		{"name,age\nAnn,30\n\nitem,color,size\nhat,red,3\n", "header=4", "item,color,size / hat,red,3"},
		{"name\nAnn\nBob\nCy\n\nitem,size\nhat,3\n", "header=6", "item,size / hat,3"},
		{"v2\twine\n1\t2\t3\t4\n5\t6\t7\t8\n", "comment=v2 header=none", "column1,column2,column3,column4 / 1,2,3,4 / 5,6,7,8"},
		{"2,wine\n1,2,3,4\n5,6,7,8\n", "comment=2,wine header=none", "column1,column2,column3,column4 / 1,2,3,4 / 5,6,7,8"},
		{"Stock, March\nid,item,n\n1,bolt,5\n", "", "id,item,n / 1,bolt,5"},
		{"Stock, March\nid,item\n1,bolt\n", "header=2", "id,item / 1,bolt"},
		{"# written on Monday, 3 March\nid,item\n1,bolt\n2,nut\n", "", "id,item / 1,bolt / 2,nut"},
		{"# written on Monday, 3 March\nname,city\nann,Leeds\n", "header=2", "name,city / ann,Leeds"},
		{"# x,y\n1,2\n3,4\n", "header=1", "key,y / 1,2 / 3,4"},
		{"#,name\n1,ann\n2,bob\n", "", "key,name / 1,ann / 2,bob"},
		{"color,name\n#f00,red\n# more\n#0f0,green\n", "", `color,name / "#f00",red / "#0f0",green`},
		{"id,n\na,1\n# b,2\n", "comment=#", "id,n / a,1"},
		// Keys
		{"name,id\n,1\nbob,2\n", "key=id", "id,name / 1, / 2,bob"},
		{`{"n":1.5}` + "\n" + `{"n":1.5}`, "key=@row", `row,value / 1,"{""n"":1.5}" / 2,"{""n"":1.5}"`},
		{`{"key":"a","value":"5","type":"mb"}`, "", `key,value / a,"{""type"":""mb"",""value"":""5""}"`},
	} {
		var o Options
		x, err := load(t, c.file, nil, o)
		for _, answer := range strings.Fields(c.answers) {
			option, value, _ := strings.Cut(answer, "=")
			var q *Question
			if !errors.As(err, &q) || q.Option != option || !strings.Contains(q.Error(), " "+Argument(value)+" for ") {
				t.Errorf("%.80q: got %v, want a question that offers %s", c.file, err, answer)
				break
			}
			o = q.Answer(o, value)
			x, err = load(t, c.file, nil, o)
		}
		if err != nil {
			t.Errorf("%.80q: %v", c.file, err)
		} else if got := exported(t, x); got != c.want {
			t.Errorf("%.80q: got %s, want %s", c.file, got, c.want)
		} else if again, err := load(t, c.file, &x.schema, o); x.Format == CSV && (err != nil || exported(t, again) != c.want) {
			t.Errorf("%.80q: the second import differs: %v", c.file, err)
		}
	}
}

func TestOptions(t *testing.T) {
	s := schema(t, "text", `{"n":"int?","s":"text?"}`)
	for _, c := range []struct {
		file string
		Options
		want string // the rows, or part of the error
	}{
		{"key:n\na:1\n", Options{Delimiter: ":"}, "a,1,"},
		{"key\tn\na\t1\n", Options{Delimiter: `\t`}, "a,1,"},
		{"key,s\na,\"x\\\"y\"\n", Options{}, `set the option "quote" to backslash`},
		{"key,s\na,\"x\\\"y\\\\\"\n", Options{Quote: "backslash"}, `a,,"x""y\"`},
		{"key,s\na,\"x\" y\n", Options{}, `set the option "quote" to none`},
		{"key,s\na,\"x\" y\n", Options{Quote: None}, `a,,"""x"" y"`},
		{"a,1,x\nb,2,y\n", Options{Header: None}, "a,1,x / b,2,y"},
		{"1,x\n1,x\n", Options{Header: None, Key: []string{RowNumber}}, "1,1,x / 2,1,x"},
		{",n\n0,5\n", Options{}, "0,5,"},
		{"key,n,s\nNA,NA,NA\nb,\"NA\",\"NA\"\n", Options{Null: []string{"NA"}}, "NA,, / b,,NA"},
		{"key,n\na,1\n(1 row)\n", Options{}, `set the option "comment" to "(1"`},
		{"key,n\na,1\n(1 row)\n", Options{Comment: "(1"}, "a,1,"},
		{" key | n \n-----+---\n a   | 1\n(1 row)\n", Options{Comment: "(1"}, "a,1,"},
		{"key,n\na,1\nSource: x\n(1 row)\n", Options{Comment: "Source:"}, "add the missing cells, or remove the line"},
		{"key,n\r\na,1\r\n\x1a", Options{}, "a,1,"},
		{"key,n\na,1\n\x01\n", Options{}, "or remove the line"},
		{"key\ts\na\tx\n\\.\n", Options{Quote: "escape"}, "a,,x"},
		{"a\t1\tx\nb\t2\ty\n", Options{Header: "1"}, "no header that names the table's columns"},
		{"key,s\na,'Ann'\nb,'Smith, Bob'\n", Options{}, `set the option "quote" to single`},
		{"key,s\na,\"\"\nb,\nc,\" \"\n", Options{}, `a,,"'""""" / b,, / c,,"'"" """`},
		{"key\ts\na\tC:\\dir\n", Options{Quote: "escape"}, "line 2, column 2: a backslash does not begin a known escape"},
		{"key\ts\n\\N\tx\n", Options{Quote: "escape"}, "the key is empty"},
		{`{"id":"a","n":1.0}`, Options{Key: []string{"id"}}, "a,1,"},
		{`{"id":"a","n":1.5}`, Options{Key: []string{"id"}}, `field "n"`},
		{"key,n\na,1\n", Options{Header: "0"}, "invalid header"},
		{"key,n\na,1\n", Options{Delimiter: "x"}, "invalid delimiter"},
		{`{"key":"a"}`, Options{Null: []string{"NA"}}, "only to CSV"},
	} {
		x, err := load(t, c.file, &s, c.Options)
		if err == nil && exported(t, x) != "key,n,s / "+c.want || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q with %+v: got %v, %v; want %s", c.file, c.Options, x.rows, err, c.want)
		}
	}
}

func TestFirstRowWithoutKnownNames(t *testing.T) {
	const file = "alice,Paris\nbob,Rome\n"
	s := schema(t, "text", "text")
	for header, want := range map[string]string{
		"":   `set the option "header" to none for a file without a header, or 1 for that line as the header`,
		None: "key,value\n" + file,
		"1":  "key,value\nbob,Rome\n",
	} {
		if got := outcome(t, CSV, file, s, Options{Header: header}); !strings.HasSuffix(got, want) {
			t.Errorf("header %q: got %s", header, got)
		}
	}
}

// TABLEFILE5
func TestReportCounts(t *testing.T) {
	const file = "Stock\n\nid;n;ok;note\na;1.000,50;TRUE;'=1\n\n# checked\nb;NA;false;\"x\r\ny\"\nc;2,5;true\n"
	x, err := load(t, file, nil, Options{Null: []string{"NA"}})
	const want = "CSV, delimiter semicolon, quote double, header 3, decimal comma, key id: 4 skipped, 7 converted"
	if got := fmt.Sprintf("%s: %d skipped, %d converted", x.Reading, x.Skipped, x.Converted); err != nil || got != want {
		t.Errorf("got %s, %v\n%s", got, err, strings.Join(x.Notes, "\n"))
	}
}

func TestEmptyTextAndEscapesAreCounted(t *testing.T) {
	for file, o := range map[string]Options{"id,n,s\na,\"\",\"\"\nb,1,\nc,\"\",x\n": {}, "id\ts\na\t\\N\nb\t\\\\\nc\t\n": {Quote: "escape"}} {
		if x, err := load(t, file, nil, o); err != nil || x.Converted != 2 {
			t.Errorf("%q: %v, %v", file, x.Notes, err)
		}
	}
}

func TestKeyQuestionOffersWhatWorks(t *testing.T) {
	for file, want := range map[string]string{
		"city,year,n\nBath,2020,1\nBath,2021,2\n":        "to city,year for a key that is unique in this file, or @row for row numbers",
		"city,n,Shop ID\nBath,1,7\nBath,2,8\n":           `to "Shop ID" for`,
		"kind,size,name\na,1.5,ann\na,2.5,bob\n":         "to kind,name for",
		"a,b\nx,y\nx,y\n":                                "to @row for row numbers",
		`{"key":1,"u":"a"}` + "\n" + `{"key":1,"u":"b"}`: "to key,u for",
	} {
		f, _ := Open(sourceOf(file), Options{})
		if _, err := f.Infer(); err != nil {
			t.Fatal(err)
		}
		if got := f.KeyQuestion("repeated").Error(); !strings.Contains(got, want) {
			t.Errorf("%q: got %s, want %s", file, got, want)
		}
	}
}

// TABLEFILE3 and TABLEFILE5, on files that are drawn from confusing parts: no answer brings its question back, and every line is
// the header, a row, or counted as skipped.
func TestEveryLineIsAccountedFor(t *testing.T) {
	existing := schema(t, "text", `{"a":"text?","n":"any?"}`)
	for seed := range uint64(500) {
		g := generator{rand.New(rand.NewPCG(seed, 1))}
		lines, delimiter, width := make([]string, 1+g.IntN(5)), pick(g, ",", ",", ";", "\t", "|", " "), 1+g.IntN(3)
		for i := range lines {
			cells := make([]string, pick(g, width, width, width, width, width+1, 1, 0))
			for j := range cells {
				cells[j] = pick(g, "key", "a", "n", "x", "1", "2020", "1.10", "", "", " ", "#", "# c", "#f", `"q"`, `""`, `5"`, `"a,b"`, "a|b", "a, b", "NA", `\N`, "'", "'\"\"", "expires")
			}
			lines[i] = strings.Join(cells, delimiter) + "\n"
		}
		file, s, asked := strings.Join(lines, ""), pick(g, nil, nil, &existing), map[string]bool{}
		o := pick(g, Options{}, Options{}, Options{}, Options{Header: None}, Options{Header: "2"}, Options{Key: []string{RowNumber}}, Options{Null: []string{"NA"}, Comment: "#"})
		x, err := load(t, file, s, o)
		for q := new(Question); errors.As(err, &q); x, err = load(t, file, s, o) {
			if asked[q.Option] {
				t.Fatalf("seed %d: %q with %+v asks again: %v", seed, file, o, q)
			}
			o, asked[q.Option] = q.Answer(o, pick(g, q.Choices...).Value), true
		}
		counted := len(x.rows) + int(x.Skipped)
		if x.Header != None {
			counted++
		}
		if err == nil && x.Format == CSV && counted != len(lines) {
			t.Errorf("seed %d: %q with %+v: %d of %d lines are accounted for", seed, file, o, counted, len(lines))
		}
	}
}
