package document

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"dmalloc/message"
)

// page is a stored document with its version, as a company has it.
type page struct {
	t       *testing.T
	b       []byte
	version uint64
}

func changes(t *testing.T, text string) []Change {
	t.Helper()
	all, err := ParseChanges([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// edit merges changes that are written as JSON.
func (p *page) edit(id string, rev uint64, text string) *Report {
	p.t.Helper()
	e := &Edit{ID: id, Of: "p", Rev: rev, Changes: changes(p.t, text)}
	next, report, err := Merge(p.b, p.version, AppendEdit(nil, e))
	if err != nil {
		p.t.Fatal(err)
	}
	if next != nil {
		p.b = next
		p.version++
	}
	r, err := ParseReport(report, e)
	if err != nil {
		p.t.Fatal(err)
	}
	return r
}

func (p *page) is(want string) {
	p.t.Helper()
	s, err := ParseStored(p.b)
	if err != nil {
		p.t.Fatal(err)
	}
	if got := brief(&s.Document); got != want {
		p.t.Errorf("the document is %q, not %q", got, want)
	}
}

func (r *Report) text() string {
	b, _ := json.Marshal(r.Met)
	return fmt.Sprintf("met %s dropped %s repeated %v", b, AppendChanges(nil, r.Dropped), r.Repeated)
}

func (r *Report) is(t *testing.T, want string) {
	t.Helper()
	if got := r.text(); got != want {
		t.Errorf("the report is\n%s\nnot\n%s", got, want)
	}
}

const nothing = "met null dropped [] repeated false"

// Two writers edit one entry. The later one wins, and learns what it replaced (DOCUMENT5).
func TestConflictsAreReported(t *testing.T) {
	p := &page{t: t}
	p.edit("e1", 0, `[["+",0,{"_id":"a","_sig":"1","text":"milk"}],["+",1,{"_id":"b","_sig":"1"}]]`).is(t, nothing)
	p.edit("e2", 1, `[["M",{"_id":"a","_sig":"2","text":"oat milk"},"1"]]`).is(t, nothing)
	p.edit("e3", 1, `[["M",{"_id":"a","_sig":"3","text":"soy milk"},"1"]]`).is(t,
		`met [{"change":["M",{"_id":"a","_sig":"3","text":"soy milk"},"1"],"entry":{"_id":"a","_sig":"2","text":"oat milk"}}] dropped [] repeated false`)
	p.edit("e4", 1, `[["-","a","1"]]`).is(t, `met [{"change":["-","a","1"],"entry":{"_id":"a","_sig":"3","text":"soy milk"}}] dropped [] repeated false`)
	p.edit("e5", 1, `[["M",{"_id":"a","_sig":"4"},"1"],["M",{"_id":"b","_sig":"4"}]]`).is(t, `met null dropped [["M",{"_id":"a","_sig":"4"},"1"]] repeated false`)
	p.is("b:4")
	// Two writers set the Next link.
	p.edit("e6", 1, `[["NEXT_M","x"]]`).is(t, nothing)
	p.edit("e7", 1, `[["NEXT_M","y"]]`).is(t, `met [{"change":["NEXT_M","y"],"link":"x"}] dropped [] repeated false`)
	p.edit("e8", 1, `[["NEXT_M","z","y"],["HEAD_M",null]]`).is(t, nothing)
	p.is("next=z b:4")
	// A change that is already applied is not a conflict.
	p.edit("e9", 1, `[["M",{"_id":"b","_sig":"4"},"1"],["+",0,{"_id":"b","_sig":"4"}],["NEXT_M","z"]]`).is(t, nothing)
}

// Inserted entries stay after their intended predecessor, and those of one edit stay together.
func TestInsertionsStay(t *testing.T) {
	p := &page{t: t}
	p.edit("e0", 0, `[["+",0,{"_id":"a","_sig":"1"}],["+",1,{"_id":"b","_sig":"1"}]]`)
	p.edit("e1", 1, `[["+",1,{"_id":"x1","_sig":"1"},"a"],["+",2,{"_id":"x2","_sig":"1"},"x1"]]`)
	p.edit("e2", 1, `[["+",0,{"_id":"top","_sig":"1"},null],["+",3,{"_id":"y1","_sig":"1"},"b"]]`)
	p.edit("e3", 1, `[["+",1,{"_id":"z1","_sig":"1"},"a"],["+",2,{"_id":"z2","_sig":"1"},"z1"],[">",0,"b",null]]`)
	p.is("b:1 top:1 a:1 z1:1 z2:1 x1:1 x2:1 y1:1")
	// Appended entries follow those that others have appended, in order of arrival.
	p = &page{t: t}
	p.edit("e0", 0, `[["+",0,{"_id":"a","_sig":"1"}]]`)
	for _, who := range []string{"x", "y", "z"} {
		on := short("a:1")
		p.edit(who, 1, string(AppendChanges(nil, Annotate(Diff(on, short("a:1 "+who+"1:1 "+who+"2:1")), on))))
	}
	p.is("a:1 x1:1 x2:1 y1:1 y2:1 z1:1 z2:1")
}

// An edit is applied once however often it is sent, and every retry gets the same report (DOCUMENT4).
func TestRepeatedEdit(t *testing.T) {
	p := &page{t: t}
	p.edit("e1", 0, `[["+",0,{"_id":"a","_sig":"1"}]]`)
	p.edit("e2", 1, `[["M",{"_id":"a","_sig":"2"}]]`)
	once := p.edit("e3", 1, `[["M",{"_id":"a","_sig":"3"},"1"],["-","gone"]]`)
	p.edit("e4", 1, `[["-","a"]]`)
	before := p.b
	again := p.edit("e3", 1, `[["M",{"_id":"a","_sig":"3"},"1"],["-","gone"]]`)
	if !bytes.Equal(p.b, before) || !again.Repeated || !reflect.DeepEqual(again.Met, once.Met) || !reflect.DeepEqual(again.Dropped, once.Dropped) || again.Hash == once.Hash {
		t.Errorf("the repetition says %s, and the first time %s", again.text(), once.text())
	}
	s, _ := ParseStored(p.b)
	if got := strings.Join(s.Edits(), " "); got != "e1 e2 e3 e4" {
		t.Errorf("it remembers %s", got)
	}
	// Reusing an ID for another edit is reported as an error, so the edit is not silently lost.
	e := &Edit{ID: "e3", Changes: changes(t, `[["-","b"]]`)}
	_, report, err := Merge(p.b, p.version, AppendEdit(nil, e))
	if err == nil {
		_, err = ParseReport(report, e)
	}
	if err == nil || !strings.Contains(err.Error(), "new id for each edit") {
		t.Errorf("an id for two edits: %v", err)
	}
}

// A device returns after so many other edits that its own may have left the history. It overwrites nothing (DOCUMENT4).
func TestLateEdit(t *testing.T) {
	p := &page{t: t}
	p.edit("e1", 0, `[["+",0,{"_id":"a","_sig":"1"}],["+",1,{"_id":"b","_sig":"1"}],["+",2,{"_id":"c","_sig":"1"}]]`)
	late := `[["M",{"_id":"a","_sig":"late"},"1"],["M",{"_id":"b","_sig":"late"},"1"],["-","c"],["+",9,{"_id":"d","_sig":"late"}],["NEXT_M","q"]]`
	p.edit("e2", 1, `[["NEXT_M","n"]]`)
	for i := range HistoryLen + 1 {
		p.edit(fmt.Sprint("other", i), 2, fmt.Sprintf(`[["M",{"_id":"a","_sig":"o%d"}]]`, i))
	}
	last := fmt.Sprintf("a:o%d", HistoryLen)
	p.edit("late", 2, late).is(t, `met [{"change":["M",{"_id":"a","_sig":"late"},"1"],"entry":{"_id":"a","_sig":"o64"},"refused":true},`+
		`{"change":["-","c"],"entry":{"_id":"c","_sig":"1"},"refused":true},{"change":["NEXT_M","q"],"link":"n","refused":true}] dropped [] repeated false`)
	p.is("next=n " + last + " b:late c:1 d:late")
	// An edit with a recent base version cannot be a duplicate.
	p.edit("fresh", 5, `[["-","c"]]`).is(t, nothing)
	// An edit with neither a base version nor annotations is unconditional.
	p.edit("order", 0, `[["M",{"_id":"a","_sig":"x"}]]`).is(t, nothing)
	p.is("next=n a:x b:late d:late")
	// A fresh edit is not a duplicate, whatever its base version.
	e := &Edit{ID: "drawn", Of: "p", Rev: 1, Changes: changes(t, `[["M",{"_id":"a","_sig":"y"},"1"]]`), Fresh: true}
	next, report, err := Merge(p.b, p.version, AppendEdit(nil, e))
	if err != nil {
		t.Fatal(err)
	}
	if r, err := ParseReport(report, e); err != nil || len(r.Met) != 1 || r.Met[0].Refused {
		t.Errorf("%+v, %v", r, err)
	}
	p.b = next
	p.is("next=n a:y b:late d:late")
}

// A re-created document treats all earlier versions as missing from its history.
func TestLateEditAfterRecreation(t *testing.T) {
	p := &page{t: t, version: 20}
	b, err := Put(nil, short("a:1"))
	if err != nil {
		t.Fatal(err)
	}
	p.b = b
	p.edit("e1", 12, `[["M",{"_id":"a","_sig":"late"},"0"]]`).is(t, `met [{"change":["M",{"_id":"a","_sig":"late"},"0"],"entry":{"_id":"a","_sig":"1"},"refused":true}] dropped [] repeated false`)
	p.edit("e2", 20, `[["M",{"_id":"a","_sig":"2"},"0"]]`)
	p.is("a:2")
	if b, err = Put(p.b, short("b:1")); err != nil {
		t.Fatal(err)
	}
	p.b = b
	if r := p.edit("e2", 20, `[["M",{"_id":"a","_sig":"2"},"0"]]`); !r.Repeated {
		t.Error("a put has forgotten the edits before it")
	}
}

// The reports in the history are bounded, and edit IDs outlive them.
func TestReportsAreForgotten(t *testing.T) {
	p := &page{t: t}
	p.edit("e0", 0, `[["+",0,{"_id":"a","_sig":"1"}]]`)
	for i := range 10 {
		p.edit(fmt.Sprint("e", i+1), 1, fmt.Sprintf(`[["M",{"_id":"a","_sig":"s%d","text":%q},"1"]]`, i, strings.Repeat("x", 4000)))
	}
	for id, want := range map[string]int{"e10": 1, "e8": 1, "e3": 0} {
		if r := p.edit(id, 1, `[["M",{"_id":"a","_sig":"s0"},"1"]]`); !r.Repeated || len(r.Met) != want {
			t.Errorf("%s: %d changes met something, not %d", id, len(r.Met), want)
		}
	}
	if len(p.b) > 4100+maxHistory {
		t.Errorf("the document has %d bytes", len(p.b))
	}
}

func TestMergeRefuses(t *testing.T) {
	full := New("p")
	for i := range MaxEntries {
		full.Entries = append(full.Entries, Entry{ID: fmt.Sprint(i), Sig: "1"})
	}
	stored, err := Put(nil, full)
	if err != nil {
		t.Fatal(err)
	}
	one := []Change{{Kind: Insert, Entry: Entry{ID: "x", Sig: "1"}}}
	large := json.RawMessage(`{"text":"` + strings.Repeat("x", MaxContent) + `"}`)
	for _, x := range []struct {
		stored []byte
		edit   *Edit
		code   message.Code
		want   string
	}{
		{nil, &Edit{ID: "e", Of: "p", Rev: 3, Changes: one}, message.Missing, "deleted after version 3"},
		{nil, &Edit{ID: "e", Changes: one}, message.InvalidArgument, "does not include its id"},
		{stored, &Edit{ID: "e", Changes: one}, message.InvalidArgument, "4097 entries, but the limit is 4096"},
		{nil, &Edit{ID: "e", Of: "p", Changes: []Change{{Kind: Insert, Entry: Entry{ID: "x", Sig: "1", Body: large}}}}, message.InvalidArgument, "but the limit is 977600; move some entries"},
		{stored, &Edit{ID: "e", Changes: make([]Change, MaxChanges+1)}, message.InvalidArgument, "1025 changes, but the limit is 1024"},
		{stored, &Edit{Changes: one}, message.InvalidArgument, "the id of an edit"},
		{stored, &Edit{ID: "e", Changes: []Change{{Kind: Insert, Entry: Entry{ID: "x"}}}}, message.InvalidArgument, "no _sig"},
		{stored, &Edit{ID: "e", Changes: []Change{{Kind: Remove}}}, message.InvalidArgument, "a - change requires the _id"},
		{stored, &Edit{ID: "e", Changes: []Change{{Kind: Insert, Entry: Entry{Sig: "1"}}}}, message.InvalidArgument, "the edit is corrupt"},
		{stored[:len(stored)-1], &Edit{ID: "e", Changes: one}, message.Corrupt, "a stored document is corrupt"},
		{append([]byte{9}, stored...), &Edit{ID: "e", Changes: one}, message.Corrupt, "format 9"},
	} {
		next, report, err := Merge(x.stored, 3, AppendEdit(nil, x.edit))
		if next != nil || report != nil || message.CodeOf(err) != x.code || !strings.Contains(err.Error(), x.want) {
			t.Errorf("%s: %v (%s)", x.want, err, message.CodeOf(err))
		}
	}
}

// The stored encoding never changes (DOCUMENT6).
func TestStoredBytes(t *testing.T) {
	p := &page{t: t, version: 4}
	p.edit("e1", 0, `[["+",0,{"_id":"a","_sig":"1","text":"milk"}],["HEAD_M","h"],["-","x"]]`)
	p.edit("e2", 5, `[["M",{"_id":"a","_sig":"2","text":"oat"},"1"],["+",1,{"_id":"b","_sig":"3"},"a"]]`)
	const want = "\x01\x00\x01p\x01h\x00\x00\x05\x0c\x02e1\x04\x02\x00\x02\x02e2\x05\x00\x02\x01\x01\x0ea2{\"text\":\"oat\"}\x01\x01\x00b3"
	if string(p.b) != want {
		t.Errorf("the stored document is\n%q\nnot\n%q", p.b, want)
	}
	e := &Edit{ID: "e3", Of: "p", Rev: 300, Changes: changes(t, `[["+",0,{"_id":"a","_sig":"1","n":1},null],[">",2,"a","b"],["-","a","1"],["NEXT_M",null,"n"]]`)}
	const edit = "\x01\x02e3\x01p\xac\x02\x04\x81\x00\x01\x01\x07a1{\"n\":1}\x00\x84\x02\x01a\x01b\x42\x01a\x011\x46\x00\x01n"
	if got := AppendEdit(nil, e); string(got) != edit {
		t.Errorf("the edit is\n%q\nnot\n%q", got, edit)
	}
	if back, err := ParseEdit([]byte(edit)); err != nil || !reflect.DeepEqual(back, e) {
		t.Errorf("it comes back as %+v, %v", back, err)
	}
}
