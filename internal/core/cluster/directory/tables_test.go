package directory

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"dmalloc/message"
)

func tableMessage(op message.Op, name, key, types string) *message.Message {
	return jsonMessage(op, message.Table{Name: name, ID: "0123456789abcdef", Key: key, Types: []json.RawMessage{json.RawMessage(types)}})
}

// A table's key kind and value types stay compatible (DIRECTORY15), and formats before 5 have no tables (DIRECTORY13).
func TestTables(t *testing.T) {
	s := planned(3)
	s.d.Settings.Version = 4
	s.seal()
	want(t, apply(t, s, tableMessage(message.TABLEADD, "a", "text", `"int"`)), message.Unsupported)
	s.d.Settings.Version = message.LatestFormat
	s.seal()
	for _, x := range []struct {
		name, key, types string
		want             message.Code
	}{
		{"a", "text", `{"n":"int"}`, message.Done},
		{"a", "text", `{"n":"int"}`, message.Done},
		{"a", "text", `{"n":"int","m":"int?"}`, message.Done},
		{"a", "text", `{"n":"int"}`, message.Taken},
		{"a", "int", `{"n":"int"}`, message.Taken},
		{"b", "text", `"ref a"`, message.Missing},
		{"b", "text", `"ref b"`, message.Missing},
		{"b", "content", `{"next":"ref b?"}`, message.Done},
		{"c", "text", `"ref b"`, message.Done},
		{"0", "text", `"int"`, message.InvalidArgument},
		{"d", "thing", `"int"`, message.InvalidArgument},
		{"d", "text", `"thing"`, message.InvalidArgument},
	} {
		if r := apply(t, s, tableMessage(message.TABLEADD, x.name, x.key, x.types)); r.Code != x.want {
			t.Errorf("%s %s %s: %s %s", x.name, x.key, x.types, r.Code, r.Text)
		}
	}
	if a := s.Current().Table("a"); a == nil || len(a.Types) != 2 || a.Companies != len(s.Current().Companies) {
		t.Errorf("%+v", a)
	}
	if a := s.Current().Table("a"); a.Pager != nil || len(s.Current().Namespaces()) != 0 {
		t.Errorf("%+v", a)
	}
	want(t, apply(t, s, jsonMessage(message.TABLEDROP, message.Table{Name: "a", ID: "another"})), message.Missing)
	want(t, apply(t, s, tableMessage(message.TABLEDROP, "a", "", `null`)), message.Done)
	want(t, apply(t, s, tableMessage(message.TABLEDROP, "a", "", `null`)), message.Missing)
}

// A namespace is a table of documents with a pager, which can change (DIRECTORY15).
func TestNamespaces(t *testing.T) {
	s := planned(3)
	adding := func(name, key, typ string, p *message.Pager) *message.Message {
		return jsonMessage(message.TABLEADD, message.Table{Name: name, ID: "0123456789abcdef", Key: key, Types: []json.RawMessage{json.RawMessage(typ)}, Pager: p})
	}
	options := func(kind, text string) *message.Pager {
		return &message.Pager{Kind: kind, Options: json.RawMessage(text)}
	}
	s.d.Settings.Version = 4
	s.seal()
	if r := want(t, apply(t, s, adding("todo", "text", `"document"`, options("cluster", ""))), message.Unsupported); !strings.Contains(r.Text, "upgrade") {
		t.Errorf("it does not say what to do: %s", r.Text)
	}
	s.d.Settings.Version = message.LatestFormat
	s.seal()
	for _, x := range []struct {
		name, key, typ string
		pager          *message.Pager
		want           message.Code
		is             string // the pager afterward
	}{
		{"todo", "text", `"document"`, nil, message.Done, `{"kind":"cluster"}`},
		{"todo", "text", `"document"`, options("live", `{ "a" : 1 }`), message.Done, `{"kind":"live","options":{"a":1}}`},
		{"todo", "text", `"document"`, nil, message.Done, `{"kind":"live","options":{"a":1}}`}, // as kv table asks
		{"todo", "text", `"document"`, options("live", `[1]`), message.InvalidArgument, `{"kind":"live","options":{"a":1}}`},
		{"todo", "text", `"document"`, options("live", `{"a":"`+strings.Repeat("x", message.MaxOptions)+`"}`), message.InvalidArgument, `{"kind":"live","options":{"a":1}}`},
		{"todo", "text", `"document"`, options("thing", ""), message.InvalidArgument, `{"kind":"live","options":{"a":1}}`},
		{"todo", "text", `"int"`, nil, message.Taken, `{"kind":"live","options":{"a":1}}`},
		{"news", "int", `"document"`, options("cluster", ""), message.InvalidArgument, ""},
		{"news", "text", `["document"]`, nil, message.InvalidArgument, ""},
		{"news", "text", `"int"`, options("cluster", ""), message.InvalidArgument, ""},
		{"news", "text", `"document"`, options("cluster", ""), message.Done, `{"kind":"cluster"}`},
	} {
		want(t, apply(t, s, adding(x.name, x.key, x.typ, x.pager)), x.want)
		n := s.Current().Table(x.name)
		if n == nil {
			if x.is != "" {
				t.Errorf("%+v: it is not there", x)
			}
			continue
		}
		if is := string(message.JSON(n.Pager)); is != x.is {
			t.Errorf("%+v: the pager is %s", x, is)
		}
	}
	if all := s.Current().Namespaces(); len(all) != 2 || all[0].Name != "news" {
		t.Errorf("%+v", all)
	}
}

// A namespace that is re-created after the cluster has grown gets its former companies (DIRECTORY16).
func TestRecreatedNamespaceKeepsItsCompanies(t *testing.T) {
	s := planned(3)
	s.d.Settings.Version = message.LatestFormat
	s.seal()
	companies := func(name string) int { // of a namespace that is made and removed
		want(t, apply(t, s, tableMessage(message.TABLEADD, name, "text", `"document"`)), message.Done)
		n := s.Current().Table(name).Companies
		want(t, apply(t, s, tableMessage(message.TABLEDROP, name, "", `null`)), message.Done)
		return n
	}
	all := s.d.Companies
	s.d.Companies = all[:len(all)-1]
	s.seal()
	had := companies("todo")
	s.d.Companies = all
	s.seal()
	for i := range message.MaxTables + 1 {
		if again, other := companies("todo"), companies(fmt.Sprint("n", i)); again != had || other != had+1 {
			t.Fatalf("it had %d companies and has %d, and a new one has %d", had, again, other)
		}
	}
	if n := len(s.Current().Former); n != message.MaxTables {
		t.Errorf("%d are remembered", n)
	}
}
