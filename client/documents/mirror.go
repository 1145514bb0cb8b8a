package documents

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"math"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"dmalloc/internal/client/kv"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/command/multistep"
	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A namespace with the pager remote or sim mirrors a namespace of another service. Each document has a sync note, which records
// what that service has and what it still lacks. A note is stored in its document's company, so both change atomically. The
// note's type number (the kind of its stored value) is its sync state, so a listing shows that without reading the note.
const (
	pagerRemote = "remote"
	pagerSim    = "sim" // the peer is a namespace of the same cluster, reached over a simulated slow and lossy link

	noteSynced  = 1
	notePending = 2 // some edits have not reached the other service
)

// Mirror updates a mirrored document and its sync note in the transaction of ctx.
// do gets nil for a document or note that does not
// exist, and returns nil to delete one. pending means that some edits have not reached the other service.
func Mirror(
	ctx context.Context,
	st *kv.Store,
	name string,
	do func(d *document.Document, note []byte) (next *document.Document, nextNote []byte, pending bool, err error),
) error {
	tx := st.Tx(ctx)
	return withDocument(ctx, st, name, func(x *location) error {
		if err := x.CheckDirectWrite(); err != nil { // the pager has changed, and the mirror is about to stop
			return err
		}

		// Read the document and its note.
		current, stored, err := load(ctx, st, x)
		if err != nil {
			return err
		}
		var d *document.Document
		if stored != nil {
			d = &stored.Document
		} else {
			current.Data = nil
		}
		key := noteKey(x)
		note, err := tx.ReadKey(x.company, key)
		if err != nil {
			return err
		}

		next, nextNote, pending, err := do(d, note.Data)
		if err != nil {
			return err
		}

		// Write the document, if it has changed.
		switch {
		case next == nil && d != nil:
			tx.DropKey(x.company, x.key)
		case next != nil && next != d: // do returns d itself to leave it unchanged
			value, err := document.Put(current.Data, next)
			if err != nil {
				return err
			}
			tx.SetKey(x.company, x.key, value, documentType)
		}

		// Write the note, if it has changed.
		kind := uint64(noteSynced)
		if pending {
			kind = notePending
		}
		if nextNote == nil {
			if note.Version != 0 {
				tx.DropKey(x.company, key)
			}
		} else if kind != note.Kind || !bytes.Equal(nextNote, note.Data) {
			tx.SetKey(x.company, key, nextNote, kind)
		}
		return nil
	})
}

// noteKey returns the stored key of a document's sync note. It differs from the document's key only in the byte for the key space.
func noteKey(x *location) []byte {
	key := bytes.Clone(x.key)
	key[len(x.Schema.Prefix)] = kv.SpaceNotes
	return key
}

// Mirrored returns, by document ID, the sync notes that one company has for a namespace. A document without a note maps to nil.
// The ID "" has the note that [NoteMirror] sets.
func Mirrored(ctx context.Context, st *kv.Store, ns string, c message.CompanyID) (notes map[string][]byte, err error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	err = st.WithNamespace(ctx, ns, func(s *kv.Schema) error {
		notes = map[string][]byte{}

		// List the keys of the documents, and then those of the notes. The byte after the namespace's prefix, the key space,
		// tells them apart.
		var noteKeys [][]byte
		for _, space := range []byte{kv.SpaceKeys, kv.SpaceNotes} {
			from := append([]byte(s.Prefix), space)
			before := append([]byte(s.Prefix), space+1)
			rows, err := st.ScanCompany(ctx, s, c, from, before, math.MaxInt32)
			if err != nil {
				return err
			}
			for _, r := range rows {
				id, err := idOfKey(s, r.Key)
				if err != nil {
					return err
				}
				notes[id] = nil
				if space == kv.SpaceNotes {
					noteKeys = append(noteKeys, r.Key)
				}
			}
		}
		return readNotes(ctx, st, s, c, noteKeys, notes)
	})
	return notes, err
}

// noteReaders is how many sync notes readNotes reads at once.
const noteReaders = 32

// readNotes reads the sync notes with the given keys concurrently, and adds them to notes.
func readNotes(
	ctx context.Context, st *kv.Store, s *kv.Schema, c message.CompanyID, keys [][]byte, notes map[string][]byte,
) error {
	var mu sync.Mutex // guards notes
	parts := make([][][]byte, noteReaders)
	for i, key := range keys {
		parts[i%len(parts)] = append(parts[i%len(parts)], key)
	}

	return wait.Each(parts, func(keys [][]byte) error {
		for _, key := range keys {
			k, err := st.ReadKey(ctx, c, key)
			if err != nil {
				return err
			}
			id, err := idOfKey(s, key)
			if err != nil {
				return err
			}
			mu.Lock()
			notes[id] = k.Data
			mu.Unlock()
		}
		return nil
	})
}

// idOfKey returns the document ID in the stored key of a document or a note.
func idOfKey(s *kv.Schema, key []byte) (string, error) {
	if len(key) == len(s.Prefix)+1 { // the note of the namespace as a whole
		return "", nil
	}
	return s.KeyCodec.Text(key[len(s.Prefix)+1:])
}

// MirrorPlace returns the company that stores a document and its sync note.
func MirrorPlace(ctx context.Context, st *kv.Store, name string) (c message.CompanyID, err error) {
	err = withDocument(ctx, st, name, func(x *location) error {
		c = x.company
		return nil
	})
	return c, err
}

// MirrorName returns the name of the document of ns that has a stored key, or "" if the key is not a document's.
func MirrorName(st *kv.Store, ns string, key []byte) string {
	s, err := st.FindNamespace(st.Directory(), ns)
	if err != nil {
		return ""
	}

	// A document's key consists of the namespace's prefix, the byte SpaceKeys, and the ID.
	n := len(s.Prefix)
	if len(key) < n+2 || string(key[:n]) != s.Prefix || key[n] != kv.SpaceKeys {
		return ""
	}
	id, err := idOfKey(s, key)
	if err != nil {
		return ""
	}
	return ns + "/" + id
}

// NoteMirror sets the sync note that a company has for a namespace as a whole.
func NoteMirror(ctx context.Context, st *kv.Store, ns string, c message.CompanyID, note []byte) error {
	if err := scope.Refuse(ctx); err != nil {
		return err
	}
	return st.WithNamespace(ctx, ns, func(s *kv.Schema) error {
		// The marker is a key that exists only if the namespace is being dropped or is read-only. A check for version 0 demands
		// that it is absent.
		check := message.Item{Kind: message.CheckKey, Key: s.MarkerKey()}
		key := append([]byte(s.Prefix), kv.SpaceNotes)
		set := message.Item{Kind: message.SetKey, Key: key, Value: noteSynced, Data: note}
		_, err := st.ChangeKeys(ctx, c, check, set)
		return err
	})
}

// Remote holds the options of the pager remote.
type Remote struct {
	// URL is a comma-separated list of nodes of another cluster, or of a service with the same HTTP API.
	URL string `json:"url"`
	// Namespace is the namespace's name on that service. It defaults to the local name.
	Namespace string `json:"namespace,omitempty"`
}

// ParseRemote parses and validates the options of the pager remote.
func ParseRemote(options []byte) (r Remote, nodes []*url.URL, err error) {
	d := json.NewDecoder(bytes.NewReader(options))
	d.DisallowUnknownFields()
	if err := d.Decode(&r); err != nil || r.URL == "" {
		return r, nil, message.Errorf(message.InvalidArgument,
			`the remote pager requires the URL of another cluster in its options, such as {"url":"http://hq.example:8000"}, `+
				`and optionally a "namespace"; got %s`, message.Quote(string(options)))
	}
	if r.Namespace != "" && !message.IsName(r.Namespace) {
		return r, nil, message.Errorf(message.InvalidArgument, "invalid namespace name %s", message.Quote(r.Namespace))
	}

	for node := range strings.SplitSeq(r.URL, ",") {
		u, err := url.Parse(strings.TrimSpace(node))
		if err != nil || !isNodeURL(u) {
			return r, nil, message.Errorf(message.InvalidArgument,
				"invalid node URL %s: expected http:// or https:// followed by a host and port, such as http://hq.example:8000",
				message.Quote(node))
		}
		nodes = append(nodes, u)
	}
	return r, nodes, nil
}

// isNodeURL reports whether u consists of http or https, a host and perhaps a port, and nothing else.
func isNodeURL(u *url.URL) bool {
	if u.Scheme != "http" && u.Scheme != "https" {
		return false
	}
	hasPath := strings.Trim(u.Path, "/") != ""
	hasExtras := u.User != nil || hasPath || u.RawQuery != "" || u.Fragment != ""
	return u.Hostname() != "" && !hasExtras
}

// Simulated holds the options of the pager sim: the peer namespace, and the faults of the link to it.
type Simulated struct {
	// Namespace is the peer. It defaults to the local name followed by -far.
	Namespace string `json:"namespace,omitempty"`
	// Delay is the latency of each request, reply and event, such as 200ms.
	Delay string `json:"delay,omitempty"`
	// Loss is the share of requests and replies that are dropped, such as 10%.
	Loss string `json:"loss,omitempty"`
}

// maxSimDelay is shorter than the time that an offline copy waits for a reply.
const maxSimDelay = 4 * time.Second

// ParseSimulated parses and validates the options of the namespace ns, whose pager is sim. loss is between 0 and 1.
func ParseSimulated(ns string, options []byte) (peer string, delay time.Duration, loss float64, err error) {
	var s Simulated
	if len(options) > 0 {
		d := json.NewDecoder(bytes.NewReader(options))
		d.DisallowUnknownFields()
		if err := d.Decode(&s); err != nil {
			return "", 0, 0, message.Errorf(message.InvalidArgument,
				`the sim pager accepts options such as {"delay":"200ms","loss":"10%%"}, and optionally a "namespace"; got %s`,
				message.Quote(string(options)))
		}
	}

	peer = cmp.Or(s.Namespace, ns+"-far")
	if !message.IsName(peer) || peer == ns {
		return "", 0, 0, message.Errorf(message.InvalidArgument,
			`%s cannot be the simulated remote namespace of %s; specify another namespace in the options, such as {"namespace":"far"}`,
			message.Quote(peer), ns)
	}

	if s.Delay != "" {
		delay, err = time.ParseDuration(s.Delay)
		if err != nil || delay < 0 || delay > maxSimDelay {
			return "", 0, 0, message.Errorf(message.InvalidArgument,
				"invalid delay %s: expected a duration of up to %s, such as 200ms", message.Quote(s.Delay), maxSimDelay)
		}
	}

	if s.Loss != "" {
		number, isPercentage := strings.CutSuffix(s.Loss, "%")
		loss, err = strconv.ParseFloat(number, 64)
		inRange := loss >= 0 && loss <= 100 // false for NaN
		if !isPercentage || err != nil || !inRange {
			return "", 0, 0, message.Errorf(message.InvalidArgument,
				"invalid loss rate %s: expected a percentage, such as 10%%", message.Quote(s.Loss))
		}
	}
	return peer, delay, loss / 100, nil
}

// ensureSimPeer creates the peer of a namespace with the pager sim, unless it exists.
func ensureSimPeer(ctx context.Context, st *kv.Store, ns string, p *message.Pager) error {
	peer, _, _, err := ParseSimulated(ns, p.Options)
	if err != nil {
		return err
	}
	d, err := st.Decided(ctx)
	if err != nil {
		return err
	}
	_, err = st.FindNamespace(d, peer)
	if message.CodeOf(err) == message.Missing {
		_, err = defineNamespace(ctx, st, peer, message.Pager{})
	}
	return err
}

// Unsent counts the documents of a mirrored namespace that have edits which have not reached the other service. It returns 0 for
// a namespace that is not mirrored.
func (dc *DocumentClient) Unsent(ctx context.Context, ns string) (documents int, err error) {
	ctx = multistep.Begin(ctx) // a restore between the pages must fail the count
	err = dc.store.WithNamespace(ctx, ns, func(s *kv.Schema) error {
		documents = 0 // this function may run again
		if !s.Pager.Mirrors() {
			return nil
		}

		notes := s.SpaceRange(kv.SpaceNotes) // the key range of all notes; From advances with each page
		for notes.From != nil {
			page, err := dc.store.ListRange(ctx, s, notes, kv.ListOptions{Limit: dc.store.PageKeys(kv.MaxPage)})
			if err != nil {
				return err
			}
			notes.From = page.Next
			for _, r := range page.Rows {
				if r.Kind == notePending {
					documents++
				}
			}
		}
		return nil
	})
	return documents, err
}
