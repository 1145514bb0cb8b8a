package translog

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"unicode/utf16"

	"golang.org/x/mod/sumdb/note"
	"golang.org/x/mod/sumdb/tlog"

	"dmalloc/message"
)

// variants returns a file as various editors and mail programs would save it.
func variants(file []byte) map[string][]byte {
	s := string(file)
	wide := []byte{0xff, 0xfe}
	for _, u := range utf16.Encode([]rune(s)) {
		wide = binary.LittleEndian.AppendUint16(wide, u)
	}
	return map[string][]byte{
		"as it is":           file,
		"byte-order mark":    []byte("\ufeff" + s),
		"CRLF":               []byte(strings.ReplaceAll(s, "\n", "\r\n")),
		"UTF-16":             wide,
		"no last line end":   bytes.TrimSuffix(file, []byte("\n")),
		"empty lines around": []byte("\n\n" + s + "\n\n"),
		"blanks behind":      []byte(strings.ReplaceAll(s, "\n", " \t\n")),
	}
}

func TestFilesAsPeopleSaveThem(t *testing.T) {
	file, keys := newLog(1, 9).receipt(t, 4, 0, 1, 2), keysOf(t, 0, 1, 2)
	for how, f := range variants(file) {
		if _, err := check(f, keys); err != nil {
			t.Errorf("receipt, %s: %v", how, err)
		}
	}
	for how, f := range variants(keys.Text()) {
		k, err := ParseKeys(f)
		if err != nil || len(k.Public) != 3 || k.Majority != 2 || k.Cluster != cluster {
			t.Errorf("keys, %s: %+v, %v", how, k, err)
		}
	}
}

func TestKeysFile(t *testing.T) {
	good := "cluster " + cluster + "\nmajority 2\nmajority 3 of company 0\n" + owner(t, 0).Public() + " # the first\n"
	k, err := ParseKeys([]byte(good))
	if err != nil || k.Needs(0) != 3 || k.Needs(1) != 2 {
		t.Fatalf("%+v, %v", k, err)
	}
	changed := strings.Replace(owner(t, 1).Public(), "/node/1+", "/node/2+", 1)
	for line, why := range map[string]string{
		"majority":                      "such as \"majority 2\"",
		"majority 0":                    "such as \"majority 2\"",
		"majority 2 of companies 1":     "such as \"majority 2\"",
		"majority 2 of company 65":      "such as \"majority 2\"",
		"cluster 0000000000000000":      "only one cluster",
		"two words":                     "expected a key",
		"hello":                         "expected NAME+HASH+KEY",
		"\u009b2J+00000000+AQ==":        "expected NAME+HASH+KEY",
		changed:                         "one of them was modified",
		"a+0c7c7a4b+Bg==":               "invalid key",
		owner(t, 1).Public() + " again": "expected a key",
	} {
		if _, err := ParseKeys([]byte(good + line)); err == nil || !strings.Contains(err.Error(), why) || !strings.Contains(err.Error(), "line 5") {
			t.Errorf("%q: %v", line, err)
		}
	}
	for file, why := range map[string]string{
		"":                               "the cluster line is missing",
		"cluster " + cluster:             "majority",
		good[:strings.Index(good, "dm")]: "no keys",
		strings.Repeat("\n", maxKeys+1):  "at most",
	} {
		if _, err := ParseKeys([]byte(file)); err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("%.20q: %v", file, err)
		}
	}
}

// TRANSLOG2: each refusal says what is wrong.
func TestRefusals(t *testing.T) {
	l := newLog(1, 9)
	file := string(l.receipt(t, 4, 0, 1))
	stranger := keysOf(t, 0, 1, 2)
	stranger.Cluster = "0000000000000000"
	for why, c := range map[string]struct {
		file string
		keys *Keys
	}{
		"only node 1 has signed it, but 2 signatures": {file, keysOf(t, 1, 2)},
		"no node in the key file":                     {file, keysOf(t, 2, 3)},
		"the key file is for cluster 0000":            {file, stranger},
		"starts with \"hello\"":                       {"hello", keysOf(t, 0, 1)},
		"truncated":                                   {file[:200], keysOf(t, 0, 1)},
		"not in the signed tree":                      {strings.Replace(file, "index 4", "index 5", 1), keysOf(t, 0, 1)},
		"not in canonical form":                       {strings.Replace(file, "index 4", "index 04", 1), keysOf(t, 0, 1)},
		"does not match the checkpoint":               {strings.Replace(file, "/1/0\n9\n", "/1/0\n8\n", 1), keysOf(t, 0, 1)},
		"at most":                                     {strings.Repeat("x", 3*maxProof), keysOf(t, 0, 1)},
	} {
		if _, err := check([]byte(c.file), c.keys); err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("%s: %v", why, err)
		}
	}
}

// TRANSLOG1
func FuzzLeaf(f *testing.F) {
	for _, l := range newLog(1, 2).leaves {
		f.Add(l)
	}
	f.Add((&Leaf{Origin: Origin{cluster, 64, 3}, Op: message.MALLOC, Size: 1 << 40, Answer: message.OutOfMemory}).AppendText(nil))
	f.Add((&After{Origin{cluster, 1, 2}, Checkpoint{Origin{cluster, 1, 0}, 7, Hash{1}}}).AppendText(nil))
	f.Fuzz(func(t *testing.T, text []byte) {
		if l, err := ParseLeaf(text); err == nil && !bytes.Equal(l.AppendText(nil), text) {
			t.Fatalf("%q is a leaf, and is written %q", text, l.AppendText(nil))
		}
		if a, err := ParseAfter(text); err == nil && !bytes.Equal(a.AppendText(nil), text) {
			t.Fatalf("%q is a beginning, and is written %q", text, a.AppendText(nil))
		}
	})
}

// Any file is either rejected, or proves the same after it is written again.
func FuzzProof(f *testing.F) {
	l := newLog(1, 9)
	f.Add(l.receipt(f, 4, 0, 1, 2))
	f.Add(l.receipt(f, 0, 1))
	f.Add(l.nextGeneration().receipt(f, 0, 0, 1, 2))
	f.Add([]byte(Title + "\nextra \nindex 0\n\n\n"))
	keys := keysOf(f, 0, 1)
	f.Fuzz(func(t *testing.T, file []byte) {
		p, err := ParseProof(file)
		if err != nil {
			return
		}
		r, err := p.Check(keys)
		if err != nil {
			return
		}
		again, err := check(p.Text(), keys)
		if err != nil || !reflect.DeepEqual(r.Leaf, again.Leaf) || r.Checkpoint != again.Checkpoint {
			t.Fatalf("%q proves %+v, and written again %+v, %v", file, r, again, err)
		}
	})
}

func FuzzKeys(f *testing.F) {
	k := keysOf(f, 0, 1)
	k.Of = map[message.CompanyID]int{0: 3}
	f.Add(k.Text())
	f.Add([]byte("cluster " + cluster + "\r\nmajority 2 of company 1\r\n"))
	f.Fuzz(func(t *testing.T, file []byte) {
		k, err := ParseKeys(file)
		if err != nil {
			return
		}
		if again, err := ParseKeys(k.Text()); err != nil || !reflect.DeepEqual(k, again) {
			t.Fatalf("%q is %+v, and written again %+v, %v", file, k, again, err)
		}
	})
}

func FuzzWitness(f *testing.F) {
	w, err := NewWitness("w1", make([]byte, SeedSize), keysOf(f, 0, 1, 2))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(w.Text())
	f.Fuzz(func(t *testing.T, file []byte) {
		if w, err := ParseWitness(file); err == nil && !bytes.Equal(w.Text(), file) {
			t.Fatalf("%q is written again %q", file, w.Text())
		}
	})
}

// sig64 encodes a signature for a signature line.
func sig64(id uint32, sig []byte) string {
	return base64.StdEncoding.EncodeToString(append(binary.BigEndian.AppendUint32(nil, id), sig...))
}

// Released receipts must stay readable. The files in testdata are version 1, and the output still matches them, apart from
// comments.
func TestWrittenOnce(t *testing.T) {
	for name, text := range map[string][]byte{
		"keys.txt":         keysOf(t, 0, 1, 2).Text(),
		"hello.tlog-proof": newLog(1, 9).receipt(t, 4, 0, 1, 2),
	} {
		file := filepath.Join("testdata", name)
		if os.Getenv("DMALLOC_REWRITE") != "" {
			if err := errors.Join(os.MkdirAll("testdata", 0o755), os.WriteFile(file, text, 0o644)); err != nil {
				t.Fatal(err)
			}
		}
		was, err := os.ReadFile(file)
		comments := regexp.MustCompile(`(?m)^#.*\n`)
		if err != nil || !bytes.Equal(comments.ReplaceAll(was, nil), comments.ReplaceAll(text, nil)) {
			t.Errorf("%s is written otherwise than it was, %v:\n%s", file, err, text)
		}
	}
}

// An independent verifier agrees. docs/reference/receipts.md refers to it as the last test of this file.
func TestOtherPrograms(t *testing.T) {
	file, err := os.ReadFile("testdata/hello.tlog-proof")
	if err != nil {
		t.Fatal(err)
	}
	var nodes []note.Verifier
	for _, p := range keysOf(t, 0, 1, 2).Public {
		v, err := note.NewVerifier(p)
		if err != nil {
			t.Fatal(err)
		}
		nodes = append(nodes, v)
	}
	head, signed, _ := strings.Cut(string(file), "\n\n")
	lines := strings.Split(head, "\n") // title, extra, index, hashes
	leaf, _ := base64.StdEncoding.DecodeString(strings.TrimPrefix(lines[1], "extra "))
	index, _ := strconv.ParseInt(strings.TrimPrefix(lines[2], "index "), 10, 64)
	var path tlog.RecordProof
	for _, l := range lines[3:] {
		h, _ := tlog.ParseHash(l)
		path = append(path, h)
	}
	n, err := note.Open([]byte(signed), note.VerifierList(nodes...))
	if err != nil || len(n.Sigs) != 3 {
		t.Fatal(n, err)
	}
	checkpoint := strings.Split(n.Text, "\n") // origin, size, root
	size, _ := strconv.ParseInt(checkpoint[1], 10, 64)
	root, _ := tlog.ParseHash(checkpoint[2])
	if err := tlog.CheckRecord(path, size, root, index, tlog.RecordHash(leaf)); err != nil {
		t.Error(err)
	}
}
