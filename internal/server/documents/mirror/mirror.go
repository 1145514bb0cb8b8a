package mirror

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"dmalloc/client"
	"dmalloc/client/copy"
	"dmalloc/client/documents"
	"dmalloc/internal/core/backoff"
	"dmalloc/internal/core/documents/offline"
	"dmalloc/message"
)

// Config describes one mirror: a namespace in one company.
type Config struct {
	Heap    *client.Heap
	Table   message.Table // with the pager remote or sim
	Company message.CompanyID
	Hosts   []message.PagerHost
	Dial    Dialer // connects to Hosts; nil means TCP
	Log     *slog.Logger
	// NewFeed starts following the table's changes in the company. Each run needs a feed of its own, because a run that fails
	// may not have handled the changes that it has taken.
	NewFeed func() Feed
	// Sought delivers the keys of documents that local clients watch. Those that do not exist locally may exist remotely.
	Sought <-chan [][]byte
}

// Feed waits until keys of a table have changed, and returns them. all means that any key may have changed. The first call does
// not wait, and returns with all set.
type Feed func(ctx context.Context) (keys [][]byte, all bool, err error)

// scanWorkers is how many documents are checked for local edits concurrently.
const scanWorkers = 16

// restartBackoff is the wait after a failed run.
var restartBackoff = backoff.Exponential{First: 500 * time.Millisecond, Max: 30 * time.Second}

// Run mirrors a company's documents of a namespace until ctx ends. It restarts after errors, with exponential backoff.
func Run(ctx context.Context, cfg Config) {
	for delay := restartBackoff.First; ctx.Err() == nil; delay = restartBackoff.Next(delay) {
		err := run(ctx, &cfg)
		if ctx.Err() != nil {
			return
		}
		cfg.Log.Warn("cannot mirror a namespace", "namespace", cfg.Table.Name, "company", cfg.Company, "error", err)

		t := time.NewTimer(delay)
		select {
		case <-t.C:
		case <-ctx.Done():
		}
		t.Stop()
	}
}

// run mirrors until the first error. A copy.Copy does the replication with the remote side, and stores its state through a
// keeper. This loop only tells it which documents have changed locally.
func run(ctx context.Context, cfg *Config) error {
	up, err := newUpstream(cfg)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	changed := cfg.NewFeed()
	var c *copy.Copy // opened in the first iteration, in which all is true
	var tasks sync.WaitGroup
	for {
		keys, all, err := changed(ctx)
		if err != nil {
			return err
		}
		var names []string
		for _, key := range keys {
			if name := documents.MirrorName(cfg.Heap.Store, cfg.Table.Name, key); name != "" { // "" if the key names no document
				names = append(names, name)
			}
		}

		if all { // any key may have changed, so check every document of this company
			state, err := loadState(ctx, cfg)
			if err != nil {
				return err
			}
			names = slices.AppendSeq(names, maps.Keys(state.Documents))
			if c == nil {
				k := &keeper{ctx: ctx, heap: cfg.Heap, ns: cfg.Table.Name, company: cfg.Company}
				options := copy.Options{Event: func(e copy.Event) { logEvent(ctx, cfg, &e) }}
				c = copy.OpenIn(ctx, k, state, up, options)
				// On return: cancel seek, wait for it, and only then close the copy.
				defer c.Close()
				defer tasks.Wait()
				defer cancel()
				tasks.Go(func() { seek(ctx, cfg, c) }) // serves cfg.Sought
			}
		}

		if err := scanLocalEdits(c, names); err != nil {
			return err
		}
	}
}

// loadState reads the company's notes, which this or an earlier leader has stored, in the form that copy.OpenIn takes. A document
// without a note is included too, with an empty replication state.
func loadState(ctx context.Context, cfg *Config) (state copy.Kept, err error) {
	ns := cfg.Table.Name
	notes, err := documents.Mirrored(ctx, cfg.Heap.Store, ns, cfg.Company)
	if err != nil {
		return state, err
	}

	// The note with the empty ID names the remote cluster: see keeper.Belong.
	state = copy.Kept{
		Documents: map[string]*offline.Copy{},
		Spaces:    map[string]bool{ns: true}, // mirror the whole namespace
		Cluster:   string(notes[""]),
	}
	delete(notes, "")
	for id, note := range notes {
		state.Documents[ns+"/"+id], _, err = parseNote(id, note)
		if err != nil {
			return state, err
		}
	}
	return state, nil
}

// scanLocalEdits makes c check the named documents for edits by local users, several at a time. It returns one of the errors, if
// any.
func scanLocalEdits(c *copy.Copy, names []string) error {
	var (
		all   sync.WaitGroup
		next  = make(chan string)
		fails = make(chan error, scanWorkers)
	)
	for range min(scanWorkers, len(names)) {
		all.Go(func() {
			for name := range next {
				if err := c.Look(name); err != nil { // reloads the document through the keeper, which finds the edits
					select {
					case fails <- err:
					default:
					}
				}
			}
		})
	}

	for _, name := range names {
		next <- name
	}
	close(next)
	all.Wait()

	select {
	case err := <-fails:
		return err
	default:
		return nil
	}
}

// logEvent logs changes of connectivity, refusals and conflicts. It also stores conflicts for users.
func logEvent(ctx context.Context, cfg *Config, e *copy.Event) {
	log := cfg.Log.With("namespace", cfg.Table.Name, "company", cfg.Company)
	switch e.Kind {
	case copy.Online:
		log.Info("the remote namespace is reachable")
	case copy.Offline:
		log.Warn("the remote namespace is unreachable", "error", e.Err)
	case copy.Refused:
		log.Warn("the remote namespace rejected edits", "document", e.Name, "error", e.Err)
	case copy.Lost:
		log.Warn("edits of a document conflicted with remote edits",
			"document", e.Name,
			"met", len(e.Loss.Met), // entries that both sides had changed
			"dropped", len(e.Loss.Dropped), // local edits of entries that were removed remotely
			"gone", e.Loss.Gone != nil, // the remote side has removed the document
			"stays", e.Loss.Stays != nil) // a local removal failed, because the remote side had changed the document
		if err := RecordConflict(ctx, cfg.Heap, e.Name, &e.Loss); err != nil {
			log.Warn("cannot save the record of conflicting edits",
				"document", e.Name, "loss", string(message.JSON(&e.Loss)), "error", err)
		}
	}
}

// upstream is the remote side. It translates the namespace's name, and lists only the documents that belong to this company.
type upstream struct {
	copy.Upstream
	cfg           *Config
	local, remote string // the names of the namespaces, each followed by a slash
}

// newUpstream returns the remote side that the namespace's pager names. For the pager sim, that is another namespace of this
// cluster, behind a simulated slow and lossy link.
func newUpstream(cfg *Config) (*upstream, error) {
	local := cfg.Table.Name
	if cfg.Table.Pager.Kind == "sim" {
		far, delay, loss, err := client.ParseSimulated(local, cfg.Table.Pager.Options)
		link := &lossyLink{upstream: cfg.Heap, delay: delay, loss: loss}
		return &upstream{Upstream: link, cfg: cfg, local: local + "/", remote: far + "/"}, err
	}

	r, nodes, err := client.ParseRemote(cfg.Table.Pager.Options)
	if err != nil {
		return nil, err
	}
	tokens, err := tokensOf(nodes, cfg.Hosts)
	if err != nil {
		return nil, err
	}

	urls := make([]string, len(nodes))
	for i, u := range nodes {
		urls[i] = u.Scheme + "://" + u.Host
	}
	w := copy.HTTP(urls, "") // no common token: restrictedClient gives each host its own (MIRROR5)
	w.Client = restrictedClient(tokens, cfg.Dial)
	return &upstream{Upstream: w, cfg: cfg, local: local + "/", remote: cmp.Or(r.Namespace, local) + "/"}, nil
}

// name returns the remote name of a local document.
func (u *upstream) name(local string) string { return u.remote + strings.TrimPrefix(local, u.local) }

// Documents lists a page of the remote namespace, without the documents that other companies mirror. It ignores the namespace's
// local name.
func (u *upstream) Documents(
	ctx context.Context,
	_, from string,
	limit int,
) (rows []client.DocumentRow, next string, err error) {
	all, next, err := u.Upstream.Documents(ctx, strings.TrimSuffix(u.remote, "/"), from, limit)
	for _, r := range all {
		c, err := documents.MirrorPlace(ctx, u.cfg.Heap.Store, u.local+r.ID) // the company that stores the document locally
		if err != nil {
			return nil, "", err
		}
		if c == u.cfg.Company {
			rows = append(rows, r)
		}
	}
	return rows, next, err
}

func (u *upstream) EditDocument(
	ctx context.Context,
	name string,
	e *client.DocumentEdit,
	ifVersion uint64,
) (client.Edited, error) {
	return u.Upstream.EditDocument(ctx, u.name(name), e, ifVersion)
}

func (u *upstream) PutDocument(
	ctx context.Context,
	name string,
	d *client.Document,
	ifVersion uint64,
) (client.Edited, error) {
	return u.Upstream.PutDocument(ctx, u.name(name), d, ifVersion)
}

func (u *upstream) DropDocument(ctx context.Context, name string, ifVersion uint64) error {
	return u.Upstream.DropDocument(ctx, u.name(name), ifVersion)
}

func (u *upstream) WatchDocuments(ctx context.Context, seen []client.Seen, f func(client.DocumentEvent) error) error {
	remote := make([]client.Seen, len(seen))
	for i, s := range seen {
		s.Name = u.name(s.Name)
		remote[i] = s
	}
	return u.Upstream.WatchDocuments(ctx, remote, func(e client.DocumentEvent) error {
		e.Name = u.local + strings.TrimPrefix(e.Name, u.remote)
		return f(e)
	})
}
