package translog

import (
	"bytes"
	"encoding/base64"
	"strconv"
	"strings"

	"golang.org/x/mod/sumdb/tlog"

	"dmalloc/internal/core/text"
	"dmalloc/message"
)

// Title is the first line of a proof's file.
const Title = "c2sp.org/tlog-proof@v1"

// maxProof limits the size of a proof file.
const maxProof = 2 * maxSigned

// Proof is an inclusion proof for a leaf in the tree of a signed checkpoint.
type Proof struct {
	Leaf   []byte // its text
	Index  int64  // its index in the tree
	Path   []Hash // from the leaf's sibling up
	Signed []byte // the checkpoint with its signatures

	// The seal is a checksum of the file, in the form of a signature line (see seal.go). ParseProof sets these fields.
	seal       string // the line of the file's seal; empty if it has none
	beforeSeal string // the text of the file before that line
}

// Prove builds the inclusion proof for the leaf at index, from the tree's hashes in r.
func Prove(leaf []byte, index int64, of Checkpoint, signed []byte, r tlog.HashReader) (*Proof, error) {
	path, err := tlog.ProveRecord(of.Size, index, r)
	if err != nil {
		return nil, err
	}
	return &Proof{Leaf: leaf, Index: index, Path: path, Signed: signed}, nil
}

// Text returns the proof's file in the format c2sp.org/tlog-proof. Its last line is a seal, which is a checksum (see seal.go).
func (p *Proof) Text() []byte {
	b := p.body()
	return append(b, seal(b)...)
}

// body returns the file without its seal. The format's line "extra" is free for applications, and holds the leaf.
func (p *Proof) body() []byte {
	var b bytes.Buffer
	b.WriteString(Title + "\n")
	b.WriteString("extra " + base64.StdEncoding.EncodeToString(p.Leaf) + "\n")
	b.WriteString("index " + strconv.FormatInt(p.Index, 10) + "\n")
	for _, h := range p.Path {
		b.WriteString(h.String() + "\n")
	}
	b.WriteString("\n")
	b.Write(p.Signed)
	return b.Bytes()
}

// Clean undoes what editors and mail programs do to a text: it removes a byte order mark and trailing spaces, and converts UTF-16
// and line endings.
func Clean(file []byte) ([]byte, error) {
	if len(file) > 2*maxProof+2 { // the size in UTF-16, with a byte order mark
		return nil, message.Errorf(message.InvalidArgument, "a receipt can be at most %s, but this file is %s",
			message.SizeText(maxProof), message.SizeText(uint64(len(file))))
	}
	file, err := text.Decode(file)
	if err != nil {
		return nil, err
	}

	lines := strings.Split(strings.TrimSpace(string(file)), "\n")
	for i := range lines {
		lines[i] = strings.TrimRight(lines[i], " \t\r")
	}
	return []byte(strings.Join(lines, "\n") + "\n"), nil
}

// ParseProof cleans and parses a proof file. It does not verify the proof; Check does.
func ParseProof(file []byte) (*Proof, error) {
	file, err := Clean(file)
	if err != nil {
		return nil, err
	}

	head, signed, ok := strings.Cut(string(file), "\n\n")
	lines := strings.Split(head, "\n")
	if lines[0] != Title {
		return nil, corrupt("not a receipt: the file starts with %s instead of %s", message.Quote(lines[0]), Title)
	}
	if !ok || len(lines) < 3 {
		return nil, corrupt("the receipt is truncated")
	}

	p := new(Proof)
	extra, ok := strings.CutPrefix(lines[1], "extra ")
	p.Leaf, err = base64.StdEncoding.Strict().DecodeString(extra)
	if err != nil || !ok {
		return nil, corrupt("line 2 of the receipt does not contain a valid operation: %s", message.Quote(lines[1]))
	}
	index, ok := strings.CutPrefix(lines[2], "index ")
	p.Index, err = strconv.ParseInt(index, 10, 64)
	if err != nil || !ok || p.Index < 0 {
		return nil, corrupt("line 3 of the receipt does not contain a valid leaf index: %s", message.Quote(lines[2]))
	}
	for _, l := range lines[3:] {
		h, err := parseHash(l)
		if err != nil {
			return nil, err
		}
		p.Path = append(p.Path, h)
	}

	p.unseal(head+"\n\n", signed) // sets p.Signed and the fields of the seal
	// Encoding the proof again must give the same text (TRANSLOG1). Only the index can have been read from another spelling.
	if string(p.body()) != head+"\n\n"+string(p.Signed) {
		return nil, corrupt("the leaf index %s is not in canonical form", message.Quote(index))
	}
	return p, nil
}

// SignedIn returns the signed checkpoint from a file that holds either a proof or only a checkpoint.
func SignedIn(file []byte) ([]byte, error) {
	clean, err := Clean(file)
	if err != nil || !bytes.HasPrefix(clean, []byte(Title)) {
		return clean, err
	}
	p, err := ParseProof(clean)
	if err != nil {
		return nil, err
	}
	return p.Signed, nil
}

// Receipt is the content of a verified proof.
type Receipt struct {
	*Signed
	Index int64
	Leaf  *Leaf  // set for an operation
	After *After // set for the start of a generation
}

// Check verifies the proof (TRANSLOG2, TRANSLOG3) and returns its content.
func (p *Proof) Check(keys *Keys) (*Receipt, error) {
	signed, err := keys.Check(p.Signed)
	if err != nil {
		return nil, err
	}

	r := &Receipt{Signed: signed, Index: p.Index}
	var origin Origin
	if bytes.HasPrefix(p.Leaf, []byte(afterTitle)) { // the first leaf of a new generation
		r.After, err = ParseAfter(p.Leaf)
		if err != nil {
			return nil, err
		}
		origin = r.After.Origin
	} else {
		r.Leaf, err = ParseLeaf(p.Leaf)
		if err != nil {
			return nil, err
		}
		origin = r.Leaf.Origin
	}

	if origin != signed.Origin && !plantedStray { // plantedStray is a deliberate bug for tests; see plant.go
		return nil, corrupt("the operation belongs to %s, but the signed checkpoint is for %s", origin, signed.Origin)
	}
	if err := tlog.CheckRecord(p.Path, signed.Size, signed.Root, p.Index, HashOf(p.Leaf)); err != nil {
		return nil, corrupt("the operation is not in the signed tree: the operation, its index or the proof hashes were modified")
	}
	if !p.intact(signed) { // checks the seal
		return nil, corrupt("a signature, or the seal on the last line, was modified")
	}
	return r, nil
}
