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

	"dmalloc/client/internal/kv"
	"dmalloc/client/internal/scope"
	"dmalloc/internal/core/document"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A namespace with the pager remote has a note beside each document: what the other service has of it, and what that does not have yet. A
// note lies in the company of its document, so both change at one instant. Its type says what it is.
const (
	pagerRemote = "remote"
	pagerSim    = "sim" // the other side is a namespace of the same cluster, behind a bad line

	noteSynced  = 1
	notePending = 2 // the other service does not have everything
)

// Mirror has f decide what becomes of a document of a namespace with the pager remote, and of the note about it: both change at one instant,
// or nothing does. f gets nil for what is not there, and returns nil for what shall go. pending says that the other service does not have everything.
// f may run several times.
func Mirror(ctx context.Context, st *kv.Store, name string, do func(d *document.Document, note []byte) (next *document.Document, nextNote []byte, pending bool, err error)) error {
	return st.Atomically(ctx, func(ctx context.Context) error {
		tx := st.Tx(ctx)
		return withDocument(ctx, st, name, func(x *location) error {
			k, s, err := load(ctx, st, x)
			if err != nil {
				return err
			}
			var d *document.Document
			if s != nil {
				d = &s.Document
			} else {
				k.Data = nil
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
			switch {
			case next == nil && d != nil:
				tx.DropKey(x.company, x.key)
			case next != nil && next != d:
				value, err := document.Put(k.Data, next)
				if err != nil {
					return err
				}
				tx.SetKey(x.company, x.key, value, 1)
			}
			kind := uint64(noteSynced)
			if pending {
				kind = notePending
			}
			if nextNote == nil && note.Version != 0 {
				tx.DropKey(x.company, key)
			} else if nextNote != nil && (kind != note.Kind || !bytes.Equal(nextNote, note.Data)) {
				tx.SetKey(x.company, key, nextNote, kind)
			}
			return nil
		})
	})
}

func noteKey(x *location) []byte {
	key := bytes.Clone(x.key)
	key[len(x.Schema.Prefix)] = kv.SpaceNotes
	return key
}

// Mirrored reads the notes about the documents of a namespace that a company has. Documents without one have nil. The note about no document, "", is
// what NoteMirror has set.
func Mirrored(ctx context.Context, st *kv.Store, ns string, c message.CompanyID) (notes map[string][]byte, err error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	err = st.WithNamespace(ctx, ns, func(s *kv.Schema) error {
		notes = map[string][]byte{}
		var keys [][]byte
		for _, space := range []byte{kv.SpaceKeys, kv.SpaceNotes} {
			rows, err := st.ScanCompany(ctx, s, c, append([]byte(s.Prefix), space), append([]byte(s.Prefix), space+1), math.MaxInt32)
			if err != nil {
				return err
			}
			for _, r := range rows {
				id, err := idOfKey(s, r.Key)
				if err != nil {
					return err
				}
				if notes[id] = nil; space == kv.SpaceNotes {
					keys = append(keys, r.Key)
				}
			}
		}
		return readNotes(ctx, st, s, c, keys, notes)
	})
	return notes, err
}

// readNotes reads notes, several at once.
func readNotes(ctx context.Context, st *kv.Store, s *kv.Schema, c message.CompanyID, keys [][]byte, notes map[string][]byte) error {
	var mu sync.Mutex // guards notes
	parts := make([][][]byte, 32)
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

// idOfKey is the id of the document that a key or a note belongs to.
func idOfKey(s *kv.Schema, key []byte) (string, error) {
	if len(key) == len(s.Prefix)+1 {
		return "", nil
	}
	return s.KeyCodec.Text(key[len(s.Prefix)+1:])
}

// MirrorPlace is the company that has a document and the note about it.
func MirrorPlace(ctx context.Context, st *kv.Store, name string) (c message.CompanyID, err error) {
	err = withDocument(ctx, st, name, func(x *location) error {
		c = x.company
		return nil
	})
	return c, err
}

// MirrorName is the name of the document that has a key of a company, empty if none has it.
func MirrorName(st *kv.Store, ns string, key []byte) string {
	s, err := st.FindNamespace(st.Directory(), ns)
	if err != nil || len(key) < len(s.Prefix)+2 || string(key[:len(s.Prefix)]) != s.Prefix || key[len(s.Prefix)] != kv.SpaceKeys {
		return ""
	}
	id, err := idOfKey(s, key)
	if err != nil {
		return ""
	}
	return ns + "/" + id
}

// NoteMirror sets the note about no document that a company has for a namespace.
func NoteMirror(ctx context.Context, st *kv.Store, ns string, c message.CompanyID, note []byte) error {
	if err := scope.Refuse(ctx); err != nil {
		return err
	}
	return st.WithNamespace(ctx, ns, func(s *kv.Schema) error {
		_, err := st.ChangeKeys(ctx, c, message.Item{Kind: message.CheckKey, Key: s.MarkerKey()},
			message.Item{Kind: message.SetKey, Key: append([]byte(s.Prefix), kv.SpaceNotes), Value: noteSynced, Data: note})
		return err
	})
}

// Remote is what the options of a namespace with the pager remote say.
type Remote struct {
	// URL has the addresses of nodes of another cluster, or of a service that speaks the same, with commas between them.
	URL string `json:"url"`
	// Namespace is what the namespace is called there. Empty: as here.
	Namespace string `json:"namespace,omitempty"`
}

// ParseRemote reads the options of a namespace with the pager remote.
func ParseRemote(options []byte) (r Remote, nodes []*url.URL, err error) {
	d := json.NewDecoder(bytes.NewReader(options))
	d.DisallowUnknownFields()
	if err := d.Decode(&r); err != nil || r.URL == "" {
		return r, nil, message.Errorf(message.InvalidArgument, `the pager remote needs the address of another service in its options, such as {"url":"http://hq.example:8000"}, and can have a namespace beside it; this is %s`, message.Quote(string(options)))
	}
	if r.Namespace != "" && !message.IsName(r.Namespace) {
		return r, nil, message.Errorf(message.InvalidArgument, "%s cannot be the name of a namespace", message.Quote(r.Namespace))
	}
	for node := range strings.SplitSeq(r.URL, ",") {
		u, err := url.Parse(strings.TrimSpace(node))
		if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" || u.User != nil || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.Fragment != "" {
			return r, nil, message.Errorf(message.InvalidArgument, "%s is no address of a node; it is http:// or https://, a host and a port, such as http://hq.example:8000", message.Quote(node))
		}
		nodes = append(nodes, u)
	}
	return r, nodes, nil
}

// Simulated is what the options of a namespace with the pager sim say of its other side and of the way there.
type Simulated struct {
	// Namespace is the other side. Empty: the name of this one with -far behind it.
	Namespace string `json:"namespace,omitempty"`
	// Delay is for how long each request, answer and event is under way, such as 200ms.
	Delay string `json:"delay,omitempty"`
	// Loss is the share of requests and answers that get lost, such as 10%.
	Loss string `json:"loss,omitempty"`
}

// maxSimDelay is less than what a copy waits for an answer.
const maxSimDelay = 4 * time.Second

// ParseSimulated reads the options of the namespace ns, which has the pager sim. loss is between 0 and 1.
func ParseSimulated(ns string, options []byte) (peer string, delay time.Duration, loss float64, err error) {
	var s Simulated
	if len(options) > 0 {
		d := json.NewDecoder(bytes.NewReader(options))
		d.DisallowUnknownFields()
		if err := d.Decode(&s); err != nil {
			return "", 0, 0, message.Errorf(message.InvalidArgument, `the pager sim takes options such as {"delay":"200ms","loss":"10%%"}, and can have a namespace beside them; this is %s`, message.Quote(string(options)))
		}
	}
	peer = cmp.Or(s.Namespace, ns+"-far")
	if !message.IsName(peer) || peer == ns {
		return "", 0, 0, message.Errorf(message.InvalidArgument, `%s cannot be the other side of %s; name another namespace in the options, such as {"namespace":"far"}`, message.Quote(peer), ns)
	}
	if s.Delay != "" {
		if delay, err = time.ParseDuration(s.Delay); err != nil || delay < 0 || delay > maxSimDelay {
			return "", 0, 0, message.Errorf(message.InvalidArgument, "%s is no delay: use one of up to %s with its unit, such as 200ms", message.Quote(s.Delay), maxSimDelay)
		}
	}
	if s.Loss != "" {
		number, ok := strings.CutSuffix(s.Loss, "%")
		loss, err = strconv.ParseFloat(number, 64)
		if !ok || err != nil || !(loss >= 0 && loss <= 100) {
			return "", 0, 0, message.Errorf(message.InvalidArgument, "%s is no share of messages: use a percentage, such as 10%%", message.Quote(s.Loss))
		}
	}
	return peer, delay, loss / 100, nil
}

// ensureSimPeer makes the other side of a namespace with the pager sim, if it is not there.
func ensureSimPeer(ctx context.Context, st *kv.Store, ns string, p *message.Pager) error {
	peer, _, _, err := ParseSimulated(ns, p.Options)
	if err != nil {
		return err
	}
	d, err := st.Decided(ctx)
	if err != nil {
		return err
	}
	if _, err = st.FindNamespace(d, peer); message.CodeOf(err) == message.Missing {
		_, err = defineNamespace(ctx, st, peer, message.Pager{})
	}
	return err
}

// Unsent counts the documents of a namespace with edits that the service which it mirrors does not have yet. It is 0 for other pagers.
func (dc *DocumentClient) Unsent(ctx context.Context, ns string) (documents int, err error) {
	err = dc.store.WithNamespace(ctx, ns, func(s *kv.Schema) error {
		documents = 0
		if !s.Pager.Mirrors() {
			return nil
		}
		for from := append([]byte(s.Prefix), kv.SpaceNotes); from != nil; {
			var rows []message.Row
			if rows, from, err = dc.store.ListPage(ctx, s, from, kv.MaxPage); err != nil {
				return err
			}
			for _, r := range rows {
				if r.Kind == notePending {
					documents++
				}
			}
		}
		return nil
	})
	return documents, err
}
