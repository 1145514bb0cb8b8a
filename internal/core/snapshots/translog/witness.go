package translog

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"slices"
	"strings"
	"time"

	"golang.org/x/mod/sumdb/note"
	"golang.org/x/mod/sumdb/tlog"

	"dmalloc/message"
)

// Witness stores the newest checkpoint that it has seen of each company, and cosigns only checkpoints that extend it (TRANSLOG4).
type Witness struct {
	Keys *Keys // of the cluster
	key  *Key
	seen []sighting // one for each company, sorted by company
}

// sighting is a checkpoint that the witness has seen.
type sighting struct {
	Checkpoint
	signed []byte // its text, with the signatures of a majority and of the witness
}

// Source is a witness's view of a cluster. It is not trusted.
type Source interface {
	// Checkpoint returns a company's newest signed checkpoint.
	Checkpoint(c message.CompanyID) ([]byte, error)
	// Leaf returns a leaf and its inclusion proof in the tree of the given size.
	Leaf(of Origin, size, index int64) ([]byte, tlog.RecordProof, error)
	// Continues returns the consistency proof between the trees of old and size leaves.
	Continues(of Origin, size, old int64) (tlog.TreeProof, error)
}

// Fork is the error for a forked or truncated history, which a correct cluster never presents.
type Fork struct {
	why   *message.Error
	Seen  []byte // the signed checkpoint that the witness has cosigned
	Shown []byte // the one that does not extend it
}

func (f *Fork) Error() string { return f.why.Error() }
func (f *Fork) Unwrap() error { return f.why }

// NewWitness returns a witness that has seen nothing yet. Its name appears in its signatures, and its private key is derived from
// seed. keys are the cluster's.
func NewWitness(name string, seed []byte, keys *Keys) (*Witness, error) {
	k, err := newKey(name, kindCosignature, seed)
	if err != nil {
		return nil, err
	}
	return &Witness{Keys: keys, key: k}, nil
}

// Public returns the witness's public key, for key files.
func (w *Witness) Public() string { return w.key.Public() }

// Last returns the newest checkpoint that the witness has seen of a company and its signed form, or nil.
func (w *Witness) Last(c message.CompanyID) (*Checkpoint, []byte) {
	if i, ok := w.find(c); ok {
		last := w.seen[i]
		return &last.Checkpoint, last.signed
	}
	return nil, nil
}

// find returns the index in w.seen at which a company is or belongs, and whether it is there.
func (w *Witness) find(c message.CompanyID) (int, bool) {
	return slices.BinarySearchFunc(w.seen, c, func(s sighting, c message.CompanyID) int {
		return cmp.Compare(s.Origin.Company, c)
	})
}

// Look fetches a company's newest checkpoint, and cosigns it if it extends the previous one. The caller must persist the result
// of w.Text before it publishes the signature. The error is a *Fork if the history has forked. After any error, the witness is
// unchanged.
func (w *Witness) Look(c message.CompanyID, from Source, now time.Time) (*Signed, error) {
	signed, err := from.Checkpoint(c)
	if err != nil {
		return nil, err
	}
	s, err := w.Keys.Check(signed)
	if err != nil {
		return nil, err
	}
	if s.Origin.Company != c || s.Size == 0 {
		return nil, corrupt("requested the tree of company %s, but the cluster returned %d leaves of %s", c, s.Size, s.Origin)
	}

	i, seen := w.find(c)
	if seen && !plantedBlind { // plantedBlind is a deliberate bug for tests; see plant.go
		if err := checkConsistency(&w.seen[i], s.Checkpoint, from); err != nil {
			if f, ok := err.(*Fork); ok {
				f.Shown = signed
			}
			return nil, err
		}
	}

	// Add the witness's signature. The nodes' signatures were verified above, so the note is opened without keys.
	n, err := open(signed, note.VerifierList())
	if err != nil {
		return nil, err
	}
	if signed, err = note.Sign(n, cosigner{w.key, uint64(now.Unix())}); err != nil {
		return nil, err
	}

	if !seen {
		w.seen = slices.Insert(w.seen, i, sighting{})
	}
	w.seen[i] = sighting{s.Checkpoint, signed}
	return s, nil
}

// Compare checks that a signed checkpoint from a third party is consistent with the witness's newest one, and returns a *Fork if
// not. It does not change the witness.
func (w *Witness) Compare(signed []byte, from Source) (*Signed, error) {
	s, err := w.Keys.Check(signed)
	if err != nil {
		return nil, err
	}
	i, seen := w.find(s.Origin.Company)
	if !seen {
		return nil, message.Errorf(message.Missing, "the witness has not seen a checkpoint of %s yet", s.Origin.Company.Name())
	}

	// Either checkpoint may be the later one, so put them in order.
	early, late := w.seen[i], sighting{s.Checkpoint, signed}
	byGeneration := cmp.Compare(early.Origin.Generation, late.Origin.Generation)
	bySize := cmp.Compare(early.Size, late.Size)
	if cmp.Or(byGeneration, bySize) > 0 {
		early, late = late, early
	}
	err = checkConsistency(&early, late.Checkpoint, from)
	if f, ok := err.(*Fork); ok {
		f.Seen, f.Shown = w.seen[i].signed, signed
	}
	return s, err
}

// checkConsistency returns an error unless now, the newer of two checkpoints, extends last.
//
// Each generation of a company has a tree of its own, whose first leaf holds the final checkpoint of the previous generation. If
// now is from a later generation than last, checkConsistency follows those links back until both are in the same tree.
func checkConsistency(last *sighting, now Checkpoint, from Source) error {
	fork := func(format string, args ...any) error {
		return &Fork{why: message.Errorf(message.Broken, format, args...), Seen: last.signed}
	}

	company := now.Origin.Company.Name()
	newGeneration := false
	for now.Origin.Generation > last.Origin.Generation {
		text, path, err := from.Leaf(now.Origin, now.Size, 0) // the generation's first leaf, with its inclusion proof
		if err != nil {
			return err
		}
		// The leaf names its own tree in after.Origin, and the final checkpoint of the previous tree in after.Before.
		after, err := ParseAfter(text)
		linked := err == nil && after.Origin == now.Origin
		if !linked || tlog.CheckRecord(path, now.Size, now.Root, 0, HashOf(text)) != nil {
			return fork("%s started the new generation %s without a valid link to the previous one; the witness has seen %d receipts of %s", company, now.Origin, last.Size, last.Origin)
		}
		now = after.Before
		newGeneration = true
	}

	switch {
	case now.Origin != last.Origin:
		return fork("%s reverted to %s, but the witness has already seen %s", company, now.Origin, last.Origin)
	case now.Size < last.Size && newGeneration:
		return fork("%s started a new generation after %d receipts of %s, but the witness has seen %d: the later receipts were dropped", company, now.Size, now.Origin, last.Size)
	case now.Size < last.Size: // not a proof of a fork, because the answer may come from a replica that lags
		return message.Errorf(message.Unavailable, "%s reports %d receipts of %s, but the witness has seen %d: either it is lagging or the later receipts were dropped; try again",
			company, now.Size, now.Origin, last.Size)
	case now.Size == last.Size && now.Root == last.Root:
		return nil
	case now.Size == last.Size:
		return fork("the history of %s has forked: two different trees of %d receipts were signed", now.Origin, now.Size)
	}

	// The tree has grown. The consistency proof must show that it begins with the old one.
	path, err := from.Continues(now.Origin, now.Size, last.Size)
	if err != nil {
		return err
	}
	if tlog.CheckTree(path, now.Size, now.Root, last.Size, last.Root) != nil {
		return fork("the history of %s has forked: its %d receipts do not start with the %d that the witness has seen", now.Origin, now.Size, last.Size)
	}
	return nil
}

const witnessTitle = "dmalloc witness 1"

// witnessComment precedes the keys in a witness's state. It is part of that format, which ParseWitness compares byte for byte.
const witnessComment = "# Who signs for this cluster, and how many owners of a company have to. Keep this file where the people who run\n" +
	"# the cluster cannot change it, and check receipts with it: dmalloc verify FILE --keys THIS-FILE\n"

// Text returns the witness's persistent state: a title, its name and private key, the cluster's keys, and the newest checkpoint
// of each company.
func (w *Witness) Text() []byte {
	seed := base64.StdEncoding.EncodeToString(w.key.private.Seed())
	b := []byte(witnessTitle + "\n" + w.key.name + " " + seed + "\n")
	b = append(b, witnessComment...)
	b = w.Keys.appendText(b)
	for _, s := range w.seen {
		b = append(b, '\n')
		b = append(b, s.signed...)
	}
	return b
}

// ParseWitness reads what Text writes.
func ParseWitness(text []byte) (*Witness, error) {
	// Empty lines separate the head from the checkpoints, and the text of each checkpoint from its signatures.
	parts := strings.Split(strings.TrimSuffix(string(text), "\n"), "\n\n")
	head := strings.SplitN(parts[0], "\n", 3)
	if head[0] != witnessTitle || len(head) != 3 || len(parts)%2 != 1 {
		return nil, corrupt("not a witness state file, or truncated: it starts with %s, expected %q", message.Quote(head[0]), witnessTitle)
	}

	name, secret, _ := strings.Cut(head[1], " ")
	seed, err := base64.StdEncoding.DecodeString(secret)
	if err != nil {
		return nil, corrupt("the witness's private key is malformed")
	}
	keys, err := ParseKeys([]byte(head[2]))
	if err != nil {
		return nil, err
	}
	w, err := NewWitness(name, seed, keys)
	if err != nil {
		return nil, err
	}

	// Each saved checkpoint must have the witness's own signature, and they must be sorted by company.
	own, err := parsePublic(w.Public())
	if err != nil {
		return nil, err
	}
	for i := 1; i < len(parts); i += 2 {
		signed := []byte(parts[i] + "\n\n" + parts[i+1] + "\n")
		n, err := open(signed, note.VerifierList(own))
		if err != nil {
			return nil, err
		}
		c, err := ParseCheckpoint(n.Text)
		if err != nil {
			return nil, err
		}
		at, duplicate := w.find(c.Origin.Company)
		inOrder := !duplicate && at == len(w.seen)
		if len(n.Sigs) != 1 || !inOrder {
			return nil, corrupt("the checkpoint of %s was not saved by this witness", c.Origin)
		}
		w.seen = append(w.seen, sighting{c, signed})
	}

	if !bytes.Equal(w.Text(), text) {
		return nil, corrupt("the witness state file is not in canonical form")
	}
	return w, nil
}
