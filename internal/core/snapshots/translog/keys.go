package translog

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/mod/sumdb/note"

	"dmalloc/internal/core/refusal"
	"dmalloc/internal/core/text"
	"dmalloc/message"
)

// Keys lists the public keys of a cluster, and how many signatures a checkpoint needs. The file format is:
//
//	cluster 5f3a0123456789ab
//	majority 2
//	majority 3 of company 0
//	dmalloc/5f3a0123456789ab/node/0+7c1e90b2+AVRz…
type Keys struct {
	Cluster  string
	Majority int                       // signatures that a receipt needs: the size of a majority of a company's owners
	Of       map[message.CompanyID]int // overrides Majority for the listed companies
	Public   []string                  // the public keys of nodes and witnesses, as in the last line above
}

// maxKeys limits the size of a key file. A key takes about 100 bytes, and a cluster has up to 1024 nodes.
const maxKeys = 1 << 20

// Text returns the key file.
func (k *Keys) Text() []byte {
	return k.appendText([]byte("# The keys of this cluster's nodes. A receipt is valid if as many of them have signed it as `majority` says. Any nodes\n" +
		"# count, not only the owners of the receipt's company. Keep this file where the people who run the cluster cannot\n" +
		"# change it, and check receipts with it: dmalloc verify FILE --keys THIS-FILE\n"))
}

// appendText appends the file without a comment.
func (k *Keys) appendText(b []byte) []byte {
	b = fmt.Appendf(b, "cluster %s\nmajority %d\n", k.Cluster, k.Majority)
	for _, c := range slices.Sorted(maps.Keys(k.Of)) {
		b = fmt.Appendf(b, "majority %d of company %s\n", k.Of[c], c)
	}
	for _, p := range k.Public {
		b = append(b, p...)
		b = append(b, '\n')
	}
	return b
}

// ParseKeys parses a key file in any encoding that package text accepts. # starts a comment.
func ParseKeys(file []byte) (*Keys, error) {
	if len(file) > maxKeys {
		return nil, message.Errorf(message.InvalidArgument, "a key file can be at most %s, but this one is %s",
			message.SizeText(maxKeys), message.SizeText(uint64(len(file))))
	}
	file, err := text.Decode(file)
	if err != nil {
		return nil, err
	}

	k := &Keys{Of: map[message.CompanyID]int{}}
	number := 0
	for l := range strings.Lines(string(file)) {
		number++
		words, _, _ := strings.Cut(l, "#")
		if err := k.read(strings.Fields(words)); err != nil {
			return nil, message.Errorf(message.InvalidArgument, "line %d: %v", number, err)
		}
	}

	switch {
	case k.Cluster == "":
		return nil, message.Errorf(message.InvalidArgument, "the cluster line is missing; run `keys FILE` in the shell to write a key file")
	case k.Majority == 0:
		return nil, message.Errorf(message.InvalidArgument, "the majority line is missing; add \"majority 2\" if companies have three owners")
	case len(k.Public) == 0:
		return nil, message.Errorf(message.InvalidArgument, "it contains no keys")
	}
	return k, nil
}

// read adds one line of a key file, which is given as its words.
func (k *Keys) read(words []string) error {
	switch {
	case len(words) == 0:
		return nil
	case words[0] == "cluster" && len(words) == 2:
		secondCluster := k.Cluster != "" && k.Cluster != words[1]
		if secondCluster || !isCluster(words[1]) {
			return message.Errorf(message.InvalidArgument, "invalid cluster ID %s: expected 16 hexadecimal digits, and only one cluster per file", message.Quote(words[1]))
		}
		k.Cluster = words[1]
		return nil
	case words[0] == "majority":
		return k.readMajority(words[1:])
	case len(words) > 1:
		return message.Errorf(message.InvalidArgument, "cannot parse %s: expected a key, \"cluster ID\" or \"majority NUMBER [of company NUMBER]\"", message.Quote(strings.Join(words, " ")))
	}

	if _, err := parsePublic(words[0]); err != nil {
		return refusal.RewordError(err) // parsePublic's error texts are replicated state, so they are reworded for display
	}
	if !slices.Contains(k.Public, words[0]) {
		k.Public = append(k.Public, words[0])
	}
	return nil
}

// readMajority parses the words after "majority": either "N" or "N of company C".
func (k *Keys) readMajority(words []string) error {
	invalid := func() error {
		return message.Errorf(message.InvalidArgument, "invalid majority %s: expected a line such as \"majority 2\" or \"majority 3 of company 0\"", message.Quote(strings.Join(words, " ")))
	}

	forAll := len(words) == 1
	forOneCompany := len(words) == 4 && words[1] == "of" && words[2] == "company"
	if !forAll && !forOneCompany {
		return invalid()
	}
	n, err := strconv.Atoi(words[0])
	if err != nil || n <= 0 || n > message.MaxNodes {
		return invalid()
	}
	// conflict refuses a number that differs from an earlier one, which is 0 if there is none.
	conflict := func(earlier int) error {
		if earlier == 0 || earlier == n {
			return nil
		}
		return message.Errorf(message.InvalidArgument, "the majority is %d here, but %d on an earlier line; remove one of the two", n, earlier)
	}
	if forAll {
		earlier := k.Majority
		k.Majority = n
		return conflict(earlier)
	}

	c, err := strconv.ParseUint(words[3], 10, 32)
	if err != nil || c > message.MaxCompany {
		return invalid()
	}
	earlier := k.Of[message.CompanyID(c)]
	k.Of[message.CompanyID(c)] = n
	return conflict(earlier)
}

// Needs returns how many nodes must sign a company's checkpoint.
func (k *Keys) Needs(c message.CompanyID) int {
	if n := k.Of[c]; n > 0 {
		return n
	}
	return k.Majority
}

// Signed is a valid checkpoint: enough nodes of the key file have signed it.
type Signed struct {
	Checkpoint
	Nodes  []message.NodeID // the nodes that signed, in order
	Needed int              // the number of signatures that were required
	Listed int              // how many nodes have a key in the file; any of them can sign
	Seen   []Cosignature    // cosignatures of known witnesses

	verified, unknown []string // the signature lines of known and of unknown keys; Proof.intact needs them
}

// Cosignature records when a witness saw a checkpoint.
type Cosignature struct {
	Witness string    `json:"witness"`
	At      time.Time `json:"at"`
}

// Check verifies a signed checkpoint (TRANSLOG2). Signatures of unknown keys do not count.
func (k *Keys) Check(signed []byte) (*Signed, error) {
	// Make a verifier of each key in the file.
	known := make([]note.Verifier, 0, len(k.Public))
	witnesses := map[string]bool{} // by a key's name and ID: whether it belongs to a witness
	listed := map[message.NodeID]bool{}
	for _, p := range k.Public {
		v, err := parsePublic(p)
		if err != nil {
			return nil, refusal.RewordError(err)
		}
		known = append(known, v)
		witnesses[fmt.Sprint(v.name, " ", v.id)] = v.kind == kindCosignature
		if id, ok := k.node(v.name); ok && v.kind == kindSignature {
			listed[id] = true
		}
	}

	// open fails if the signature of a known key is wrong. It puts the valid ones in n.Sigs, and those of unknown keys in
	// n.UnverifiedSigs.
	n, err := open(signed, note.VerifierList(known...))
	if err != nil {
		return nil, err
	}

	s := &Signed{Listed: len(listed)}
	for _, sig := range n.UnverifiedSigs {
		s.unknown = append(s.unknown, signatureLine(sig))
	}
	if s.Checkpoint, err = ParseCheckpoint(n.Text); err != nil {
		return nil, err
	}
	if s.Origin.Cluster != k.Cluster {
		return nil, corrupt("it belongs to cluster %s, but the key file is for cluster %s", s.Origin.Cluster, k.Cluster)
	}

	// Sort the signers into witnesses and distinct nodes. Only the nodes count toward the majority. sig.Hash is the key's ID.
	for _, sig := range n.Sigs {
		s.verified = append(s.verified, signatureLine(sig))
		if witnesses[fmt.Sprint(sig.Name, " ", sig.Hash)] {
			s.Seen = append(s.Seen, Cosignature{sig.Name, cosignatureTime(sig)})
		} else if id, ok := k.node(sig.Name); ok && !slices.Contains(s.Nodes, id) {
			s.Nodes = append(s.Nodes, id)
		}
	}

	slices.Sort(s.Nodes)
	s.Needed = k.Needs(s.Origin.Company)
	if len(s.Nodes) < s.Needed {
		return nil, corrupt("%s, but %d signatures are required; either the file was modified, or the nodes or the number of replicas changed and you need a key file from the time of signing", signers(s.Nodes), s.Needed)
	}
	return s, nil
}

// signers describes, for an error message, the nodes that have signed a checkpoint with too few signatures.
func signers(nodes []message.NodeID) string {
	switch len(nodes) {
	case 0:
		return "no node in the key file has signed it"
	case 1:
		return "only node " + nodes[0].String() + " has signed it"
	}
	return fmt.Sprintf("only %d nodes have signed it", len(nodes))
}

// node returns the ID of the cluster's node with the given key name.
func (k *Keys) node(name string) (message.NodeID, bool) {
	digits, ok := strings.CutPrefix(name, nodeNamePrefix(k.Cluster))
	id, err := strconv.ParseUint(digits, 10, 31)
	// Formatting the name again rejects other spellings of the same number, such as one with leading zeros.
	return message.NodeID(id), ok && err == nil && NodeName(k.Cluster, message.NodeID(id)) == name
}

// cosignatureTime returns the timestamp of a verified cosignature. Its bytes are a 4-byte key ID, an 8-byte Unix time in
// seconds, and the signature.
func cosignatureTime(s note.Signature) time.Time {
	b, _ := base64.StdEncoding.DecodeString(s.Base64)
	return time.Unix(int64(binary.BigEndian.Uint64(b[4:])), 0).UTC()
}
