package translog

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"dmalloc/message"
)

// The verifier rules of c2sp.org/signed-note, for signatures that another program adds to a receipt.
func TestAddedSignatures(t *testing.T) {
	l := newLog(1, 9)
	checkpoint := []byte(l.edge.Checkpoint(l.origin).Text())
	witness, err := newKey("witness.example/w1", kindCosignature, make([]byte, SeedSize))
	if err != nil {
		t.Fatal(err)
	}
	sigLine := func(name string, id uint32, sig []byte) string { return "— " + name + " " + sig64(id, sig) + "\n" }
	cosigned := func(unix uint64) string {
		sig, _ := cosigner{witness, unix}.Sign(checkpoint)
		return sigLine(witness.Name(), witness.KeyHash(), sig)
	}
	var postQuantum string
	for i := range 16 {
		postQuantum += sigLine(fmt.Sprint("pq.example/", i), 1, make([]byte, 5000))
	}
	node, junk := owner(t, 0), make([]byte, 64)
	for name, c := range map[string]struct {
		added        string
		knowsWitness bool
		refusal      string
	}{
		"an unknown witness":                {added: cosigned(1)},
		"an unknown witness, twice":         {added: cosigned(1) + cosigned(1)},
		"a known witness":                   {added: cosigned(1), knowsWitness: true},
		"a known witness, at two times":     {added: cosigned(1) + cosigned(2), knowsWitness: true},
		"a known name with another key ID":  {added: sigLine(node.Name(), node.KeyHash()+1, junk)},
		"a known key ID with another name":  {added: sigLine("other.example", node.KeyHash(), junk)},
		"sixteen large signatures":          {added: postQuantum},
		"a wrong signature of a witness":    {sigLine(witness.Name(), witness.KeyHash(), junk), true, "does not match"},
		"a wrong second signature of a key": {sigLine(node.Name(), node.KeyHash(), junk), false, "does not match"},
		"a control character":               {sigLine("a\x1b[2J", 1, junk), false, "cannot parse the checkpoint"},
	} {
		keys := keysOf(t, 0, 1, 2)
		if c.knowsWitness {
			keys.Public = append(keys.Public, witness.Public())
		}
		file := string(l.receipt(t, 4, 0, 1, 2))
		for place, at := range map[string]int{"first": strings.Index(file, "—"), "before the seal": strings.LastIndex(file, "—"), "last": len(file)} {
			r, err := check([]byte(file[:at]+c.added+file[at:]), keys)
			switch {
			case c.refusal != "" && (err == nil || !strings.Contains(err.Error(), c.refusal)), c.refusal == "" && err != nil:
				t.Errorf("%s, %s: %v", name, place, err)
			case err == nil && (len(r.Nodes) != 3 || (len(r.Seen) > 0) != c.knowsWitness):
				t.Errorf("%s, %s: signed by %v, seen by %v", name, place, r.Nodes, r.Seen)
			}
		}
	}
}

// The order of signatures has no meaning, and programs that add one may change it. Node 2 is unknown to the verifier.
func TestReorderedSignatures(t *testing.T) {
	file := string(newLog(1, 9).receipt(t, 4, 0, 1, 2))
	at := strings.Index(file, "—")
	lines := slices.Collect(strings.Lines(file[at:] + "— witness.example " + sig64(1, make([]byte, 72)) + "\n"))
	slices.Reverse(lines)
	if _, err := check([]byte(file[:at]+strings.Join(lines, "")), keysOf(t, 0, 1)); err != nil {
		t.Error(err)
	}
}

// TRANSLOG2, exactly: any two different nodes of the key file make a receipt valid, for any company, however many nodes the file
// lists. One node does not, even with a second key, a repeated signature, a witness or a node that is not listed.
func TestAnyTwoListedNodesSuffice(t *testing.T) {
	const nodes = 7
	secondKey, err := NewKey(NodeName(cluster, 0), bytes.Repeat([]byte{99}, SeedSize))
	if err != nil {
		t.Fatal(err)
	}
	witness, err := newKey("witness.example/w1", kindCosignature, make([]byte, SeedSize))
	if err != nil {
		t.Fatal(err)
	}
	keys := keysOf(t, 0, 1, 2, 3, 4, 5, 6)
	keys.Public = append(keys.Public, secondKey.Public(), witness.Public())
	for _, company := range []message.CompanyID{1, 5} {
		l := newLog(company, 3)
		for a := range message.NodeID(nodes) {
			for b := range message.NodeID(nodes + 1) {
				r, err := check(l.receipt(t, 1, a, b), keys)
				if valid := a != b && b < nodes; (err == nil) != valid || valid && (r.Needed != 2 || r.Listed != nodes) {
					t.Errorf("company %s, signed by nodes %s and %s: %+v, %v", company, a, b, r, err)
				}
			}
		}
		c := l.edge.Checkpoint(l.origin)
		alone := string(signed(t, c, 0))
		second, _ := secondKey.Sign([]byte(c.Text()))
		seen, _ := cosigner{witness, 1}.Sign([]byte(c.Text()))
		alone += alone[strings.Index(alone, "—"):] + "— " + secondKey.Name() + " " + sig64(secondKey.KeyHash(), second) + "\n" +
			"— " + witness.Name() + " " + sig64(witness.KeyHash(), seen) + "\n"
		if _, err := keys.Check([]byte(alone)); err == nil || !strings.Contains(err.Error(), "only node 0 has signed") {
			t.Errorf("company %s, signed by one node: %v", company, err)
		}
	}
}

// A witness compares its state file byte for byte, so the file keeps the comment with which key files were first released.
func TestWitnessStateOfTheFirstRelease(t *testing.T) {
	keys, err := os.ReadFile("testdata/keys.txt")
	if err != nil {
		t.Fatal(err)
	}
	state := "dmalloc witness 1\nw1 " + strings.Repeat("A", 43) + "=\n" + string(keys)
	if _, err := ParseWitness([]byte(state)); err != nil {
		t.Error(err)
	}
}
