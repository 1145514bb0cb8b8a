package sysdump

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/core/observe/health"
	"dmalloc/message"
)

// SYSDUMP3: in both formats, a record loses its user data and keeps the rest.
func TestJournal(t *testing.T) {
	for _, c := range []struct {
		message    string
		attributes []any
		want       string
	}{
		{"slow request", []any{"table", "sessions", "key", "MARK"}, "sessions"},
		{"slow request", []any{"key", "a\\\" node=MARK\n\xff node=MARK\\", "took", "612ms"}, "612ms"},
		{"slow request", []any{"request", "GATHER", "key", 77777777777}, "GATHER"},
		{"access refused", []any{"request", "GET", "target", "/v1/tables/t/MARK"}, "/v1/tables/(removed)"},
		{"access refused", []any{"request", "MARK", "target", "/v1/tablesMARK", "caller", "127.0.0.1:9"}, "127.0.0.1:9"},
		{"access refused", []any{"request", "TABLEDROP", "target", "/MARK", "reason", "MARK has the role read-only"}, "role read-only"},
		{"destructive request", []any{"request", "TABLEDROP", "target", "sessions"}, "sessions"},
		{"administrative request", []any{"request", "POST", "target", "/v1/nodes/2/kill"}, "/v1/nodes/2/kill"},
		{"cannot save the record of conflicting edits", []any{"namespace", "todo", "document", "MARK", "loss", `{"MARK":1}`}, "todo"},
		{"failed to move keys", []any{"error", "key MARK: no space left on device"}, "no space left on device"},
		{"request failed", []any{"message", "SQL MARK", "panic", []string{"MARK"}, "stack", "a.(*B).c({0x77777777777?, _})\n\ta.go:1"}, "a.(*B).c(...)"},
		{"output on standard error", []any{"text", "MARK"}, "standard error"},
		{"waiting for peers", []any{"reason", "1 of 3 have started"}, "1 of 3 have started"},
		{"dropped entry {7 MARK}", []any{"part", "raft/raft"}, "dropped entry"},
		{"from a later version", []any{"unknown", map[string]int{"MARK": 1}}, "unknown"},
	} {
		var text, object bytes.Buffer
		slog.New(slog.NewTextHandler(&text, nil)).Warn(c.message, c.attributes...)
		slog.New(slog.NewJSONHandler(&object, nil)).Warn(c.message, c.attributes...)
		if got := filterJournal(object.Bytes()); !json.Valid(got) {
			t.Errorf("invalid JSON: %s", got)
		}
		for _, line := range [][]byte{text.Bytes(), object.Bytes()} {
			if got := string(filterJournal(line)); !strings.Contains(got, c.want) {
				t.Errorf("%q is missing in %s", c.want, got)
			}
			for end := range len(line) + 1 { // a reply may be truncated anywhere
				if got := string(filterJournal(line[:end])); strings.Contains(got, "MARK") || strings.Contains(got, "77777777777") {
					t.Fatalf("%s\nbecame\n%s", line[:end], got)
				}
			}
		}
	}
}

// SYSDUMP3: the evidence against a replica contains a register's value, and a warning repeats the error of a backup.
func TestReportHasNoData(t *testing.T) {
	r := health.Report{
		Registers: health.Registers{Liars: []health.Liar{{Evidence: json.RawMessage(`{"MARK":1,"id":"MARK"}`)}}},
		Backup:    &health.Backup{Failures: []health.BackupFailure{{Error: "EOF"}, {Error: "read MARK: EOF"}}},
		Warnings:  []string{"the scheduled backup failed on node 1: read MARK: EOF"},
	}
	filterWarnings(&r)
	got, err := filterJSON(message.JSON(r))
	if err != nil || strings.Contains(string(got), "MARK") || !strings.Contains(string(got), "node 1: (removed; mentions: EOF)") {
		t.Errorf("%v: %s", err, got)
	}
}

// A new field of a reply must neither leak data nor vanish from the archive unnoticed.
func TestEveryMemberIsClassified(t *testing.T) {
	filtered := map[string]bool{}
	var walk func(parent, name string, typ reflect.Type)
	walk = func(parent, name string, typ reflect.Type) {
		switch kind := typ.Kind(); {
		case typ == reflect.TypeFor[json.RawMessage]():
			if !slices.Contains(opaqueMembers, name) {
				t.Errorf("%s.%s holds arbitrary JSON; add it to opaqueMembers", parent, name)
			}
		case kind == reflect.String, typ == reflect.TypeFor[message.Addr](), typ == reflect.TypeFor[[]byte]():
			if filterMember(parent, name, "text") != "text" {
				filtered[parent+"."+name] = true
			}
		case kind == reflect.Pointer, kind == reflect.Slice, kind == reflect.Map:
			walk(parent, name, typ.Elem())
		case kind == reflect.Struct:
			for _, f := range reflect.VisibleFields(typ) {
				if member, _, _ := strings.Cut(f.Tag.Get("json"), ","); f.IsExported() && !f.Anonymous && member != "-" {
					walk(name, member, f.Type)
				}
			}
		}
	}
	for _, reply := range []any{health.Report{}, client.Node{}, client.Company{}, message.Directory{}, message.NodeStatus{},
		message.NodeStats{}, message.Tenure{}, message.Copy{}} {
		walk("", "", reflect.TypeOf(reply))
	}
	want := []string{".refusal", "backup.error", "failures.error", "locks.holder", "locks.name", "missing_copies.error", "names.name",
		"nodes.refusal", "snapshots.note", "tables.key", "undo.note", "writers.name"}
	if got := slices.Sorted(maps.Keys(filtered)); !slices.Equal(got, want) {
		t.Errorf("filtered %v, want %v; add a member to safeMembers only if it cannot hold user data", got, want)
	}
}

func TestEverySecretWordIsRemovedFromEveryStack(t *testing.T) {
	const stack = "goroutine 1 [select]:\nmain.f(0x1, 0x2)\n\tmain.go:1\n\n"
	clean := strings.Replace(stack, "0x1, 0x2", "...", 1)
	for _, before := range strings.Split(strings.ToUpper(strings.ReplaceAll(secretWords, "|", "=|")+"=|bearer "), "|") {
		got := string(filterStacks([]byte(stack + stack + before + "s3cret\n\n" + stack)))
		if want := clean + clean + before + removed + "\n\n" + clean; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
