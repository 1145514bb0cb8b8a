package e2e

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"testing"
)

// firstFormatWithTables is the first data format with names, tables, documents, transactions and snapshots.
const firstFormatWithTables = 5

// recordedRegisters are the registers that a recorded fixture writes.
var recordedRegisters = []string{"1", "2", "18446744073709551615"}

// readback is what a release read from its own cluster. It is stored beside the cluster's files, as JSON.
//
// Each fact is one line of text, such as "table stock: 900 keys, hash 1f0c…". The facts are sorted.
type readback struct {
	AtEnd      []string `json:"at_end"`                // the facts that the cluster had acknowledged when it ended
	Versions   []string `json:"versions,omitempty"`    // those of its keys; a restore renews them, so they are separate
	Snapshot   string   `json:"snapshot,omitempty"`    // the ID of a snapshot in the cluster
	AtSnapshot []string `json:"at_snapshot,omitempty"` // the facts when that snapshot was taken

	// Bases has the Idempotency-Basis of some requests, by their idempotency keys.
	Bases map[string]string `json:"bases,omitempty"`
}

// loadReadback reads the readback of a fixture.
func loadReadback(t *testing.T, fixture string) (r readback) {
	t.Helper()
	if err := json.Unmarshal(read(t, fixture+".json"), &r); err != nil {
		t.Fatal(err)
	}
	return r
}

// expectFacts checks that a cluster has exactly the data that a release of the given format read back.
func expectFacts(t *testing.T, l *live, format int, want []string) {
	t.Helper()
	compareFacts(t, l.facts(format), want)
}

// expectAtEnd checks that a cluster is as the release left it.
func (r readback) expectAtEnd(t *testing.T, l *live, format int) {
	t.Helper()
	expectFacts(t, l, format, r.AtEnd)
	if r.Versions != nil {
		compareFacts(t, l.versionFacts(), r.Versions)
	}
}

func compareFacts(t *testing.T, got, want []string) {
	t.Helper()
	for _, fact := range want {
		if !slices.Contains(got, fact) {
			t.Errorf("only the release read: %s", fact)
		}
	}
	for _, fact := range got {
		if !slices.Contains(want, fact) {
			t.Errorf("only this version reads: %s", fact)
		}
	}
}

// facts reads all the kinds of data that a format has. It uses only commands that every release with that format understands.
func (l *live) facts(format int) []string {
	l.t.Helper()
	facts := slices.Concat(l.allocationFacts(), l.registerFacts())
	if format >= firstFormatWithTables {
		facts = slices.Concat(facts, l.nameFacts(), l.tableFacts(), l.documentFacts())
	}
	slices.Sort(facts)
	return facts
}

// result runs a command that must succeed, and decodes what it prints.
func result[T any](l *live, line string) (printed T) {
	l.t.Helper()
	l.must(line)
	if err := json.Unmarshal(l.out.Bytes(), &printed); err != nil {
		l.t.Fatalf("%s: %v\n%s", line, err, l.out.Bytes())
	}
	return printed
}

// listedAllocation is a row of the command `t`.
type listedAllocation struct {
	Address string
	Size    uint64
	Name    string
}

func (l *live) allocations() []listedAllocation {
	l.t.Helper()
	return result[struct{ Allocations []listedAllocation }](l, "t").Allocations
}

func (l *live) allocationFacts() (facts []string) {
	l.t.Helper()
	for _, a := range l.allocations() {
		data := l.must(fmt.Sprintf("r %s %d", a.Address, a.Size)).Data
		facts = append(facts, allocationFact(a.Address, data))
	}
	return facts
}

func allocationFact(address string, data []byte) string {
	return fmt.Sprintf("allocation %s: %d bytes, hash %s", address, len(data), shortHash(data))
}

func (l *live) registerFacts() (facts []string) {
	l.t.Helper()
	for _, register := range recordedRegisters {
		value := result[struct{ Value string }](l, "reg r "+register).Value
		facts = append(facts, fmt.Sprintf("register %s: %s", register, value))
	}
	return facts
}

func (l *live) nameFacts() (facts []string) {
	l.t.Helper()
	type name struct{ Name, Address string }
	for _, n := range result[struct{ Names []name }](l, "name ls").Names {
		facts = append(facts, fmt.Sprintf("name %s: %s", n.Name, n.Address))
	}
	return facts
}

// listedKey is a row of the command `kv ls`.
type listedKey struct {
	Key     string
	Version uint64
}

// keysByTable lists the keys of all tables, including those that store documents.
func (l *live) keysByTable() map[string][]listedKey {
	l.t.Helper()
	const firstKey, allKeys = "a", 1000 // no fixture has a lower key, or more keys
	type table struct{ Name string }
	keys := map[string][]listedKey{}
	for _, x := range result[struct{ Tables []table }](l, "kv tables").Tables {
		keys[x.Name] = result[struct{ Keys []listedKey }](l, fmt.Sprintf("kv ls %s %s %d", x.Name, firstKey, allKeys)).Keys
	}
	return keys
}

func (l *live) tableFacts() (facts []string) {
	l.t.Helper()
	for table, keys := range l.keysByTable() {
		var rows []byte
		for _, k := range keys {
			value := result[struct{ Value json.RawMessage }](l, fmt.Sprintf("kv get %s %s", table, k.Key)).Value
			rows = fmt.Appendf(rows, "%s %s\n", k.Key, value)
		}
		facts = append(facts, fmt.Sprintf("table %s: %d keys, hash %s", table, len(keys), shortHash(rows)))
	}
	return facts
}

// versionFacts reads the versions of all keys, and thus the revisions of all documents.
func (l *live) versionFacts() (facts []string) {
	l.t.Helper()
	for table, keys := range l.keysByTable() {
		var rows []byte
		for _, k := range keys {
			rows = fmt.Appendf(rows, "%s %d\n", k.Key, k.Version)
		}
		facts = append(facts, fmt.Sprintf("versions of %s: hash %s", table, shortHash(rows)))
	}
	slices.Sort(facts)
	return facts
}

func (l *live) documentFacts() (facts []string) {
	l.t.Helper()
	type document struct{ Name, Hash string }
	for _, listed := range result[struct{ Documents []document }](l, "doc ls").Documents {
		d := result[document](l, "doc r "+listed.Name)
		facts = append(facts, fmt.Sprintf("document %s: hash %s", d.Name, d.Hash))
	}
	return facts
}

func shortHash(data []byte) string {
	sum := sha256.Sum256(data)
	return fmt.Sprintf("%x", sum[:8])
}
