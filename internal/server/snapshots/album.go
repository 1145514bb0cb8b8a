package snapshots

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/image"
	"dmalloc/internal/core/past"
	"dmalloc/internal/server/service"
	"dmalloc/internal/server/store"
	"dmalloc/message"
)

// album is what this node has of snapshots of the whole heap: it draws the companies that are cut here, keeps what belongs to a
// snapshot on the directory's list, and gives it to others.
//
//	a cut is applied ─▶ cut ─▶ draw ─▶ label "cut TOKEN COMPANY" ─▶ KEPT tells its name
//	STORE of the snapshot's own piece ─▶ label "snap ID" keeps those of its companies that are here; the cuts' labels go
//	the directory's list ─▶ tidy ─▶ what is missing here is fetched, and what is not listed goes
type Service struct {
	host service.Host
	cfg  Config
	cuts chan cutting
	wake chan struct{} // the list of snapshots, or who owns what, has changed; has room for one

	mu    sync.Mutex // guards what follows
	files *store.Store
	made  map[cutID]*made
	// labels are those that this process has made, and when. Until a snapshot is on the list nothing else keeps its parts.
	labels map[string]time.Time

	drawn map[message.CompanyID]*company.Drawn // only run uses it
	loads loads
	timer snapTimer // only watch uses it

	snapping atomic.Bool // a task takes a snapshot on schedule
}

type cutID struct {
	company message.CompanyID
	token   uint64
}

func (c cutID) label() string { return fmt.Sprintf("cut %016x %s", c.token, c.company) }

type cutting struct {
	cutID
	company.Moment
}

// made is what came of a cut, and who waits for it.
type made struct {
	since   time.Time
	done    bool
	kept    message.Kept
	err     error
	waiting []func(message.Kept, error)
}

const (
	mostCuts    = 2 * message.MaxCompany // that wait to be drawn: each keeps its company's pages in memory
	mostMade    = 1024
	mostWaiting = 16              // who want to know of one cut
	cutLife     = 2 * time.Minute // after which nobody makes a snapshot of a cut any more
)

// Config is what the service needs from its node besides [service.Host]. All functions are required.
type Config struct {
	// Reserve is the number of bytes of the disk that the store leaves free for the log.
	Reserve uint64
	// FreeSpace returns the number of free bytes on the disk.
	FreeSpace func() uint64

	// Open reports whether the node has finished opening its replicas. Until then, entries are being replayed.
	Open func() bool
	// Admitted reports whether the node has seen a directory that knows of its current start.
	Admitted func() bool
	// Started is when the node started. The schedule measures its intervals from there.
	Started time.Time
	// Now reads the node's wall clock, including injected skew.
	Now func() time.Time
	// RefreshDirectory fetches the newest directory and waits for it.
	RefreshDirectory func()

	// Seeds returns the local replicas that need a seed under directory d.
	Seeds func(d *message.Directory) Seeds
	// SeedReady tells the node that a missing seed has arrived, so that it can start the replica.
	SeedReady func()
}

// New returns the snapshot service of a node. It opens no files.
func New(host service.Host, cfg Config) *Service {
	return &Service{host: host, cfg: cfg, cuts: make(chan cutting, mostCuts), wake: make(chan struct{}, 1), made: map[cutID]*made{}, labels: map[string]time.Time{}, drawn: map[message.CompanyID]*company.Drawn{}}
}

// Service returns the handlers and callbacks that the node must call.
func (a *Service) Service() service.Service {
	return service.Service{
		Name: "snapshots",
		Handlers: map[message.Op]service.Handler{
			message.KEPT:  a.answerKept,
			message.CHECK: a.answerCheck,
			message.FETCH: a.answerFetch,
			message.STORE: a.answerStore,
		},
		Run:     a.run,
		Applied: a.cut,
		Learn:   a.learn,
		Tick:    a.snapOnTime,
		Close:   a.close,
	}
}

// store opens the files when somebody needs them first: most clusters have no snapshot.
func (a *Service) store() (*store.Store, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.files != nil {
		return a.files, nil
	}
	s, err := store.Open(store.Config{Dir: filepath.Join(a.host.Dir(), albumDir), Least: a.cfg.Reserve, Free: a.cfg.FreeSpace})
	if err != nil {
		return nil, fmt.Errorf("node %s: %w", a.host.ID(), err)
	}
	a.files = s
	return s, nil
}

func (a *Service) close() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.files == nil {
		return nil
	}
	return a.files.Close()
}

// cut takes in what an entry has cut, from the goroutine that applies entries.
func (a *Service) cut(id message.CompanyID, applied *company.Applied) {
	for _, m := range applied.Cuts {
		if !a.cfg.Open() { // which a start reads again
			m.End()
			continue
		}
		c := cutting{cutID{id, m.Token}, m}
		select {
		case a.cuts <- c:
		default:
			c.End()
			a.finish(c.cutID, message.Kept{}, message.Errorf(message.Busy, "node %s has %d companies to write for snapshots, as many as it can; try again", a.host.ID(), mostCuts))
		}
	}
}

// run draws what was cut, and tidies up, until the node ends.
func (a *Service) run() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-a.host.Context().Done():
			return
		case <-a.wake:
			timer.Reset(albumPause) // more may follow
		case <-timer.C:
			next := a.tidy()
			if again := a.adopt(); again > 0 && (next == 0 || again < next) {
				next = again
			}
			if next > 0 {
				timer.Reset(next)
			}
		case c := <-a.cuts:
			kept, err := a.draw(c)
			c.End()
			if err != nil {
				a.host.Log().Warn("write a company for a snapshot", "company", c.company, "error", err)
			}
			a.finish(c.cutID, kept, err)
			a.look() // when it is time to forget this one
		}
	}
}

// draw writes a company that was cut, and keeps it until it belongs to a snapshot.
func (a *Service) draw(c cutting) (kept message.Kept, err error) {
	s, err := a.store()
	if err != nil {
		return kept, err
	}
	before := a.drawn[c.company]
	if before == nil {
		before = new(company.Drawn)
		a.drawn[c.company] = before
	}
	d := s.Draft()
	name, im, err := c.Draw(sink{a.host.Context(), d}, before)
	if err == nil {
		kept = message.Kept{Company: c.company, Image: name.String(), Allocations: im.Allocations, Size: im.Size, Added: d.Added(), Tree: c.ReceiptTree()}
		a.note(c.label())
		err = d.CommitSoon(c.label(), message.JSON(kept), name) // STORE brings it to the disk
	}
	if err != nil {
		return kept, errors.Join(err, d.Drop())
	}
	return kept, nil
}

// note keeps a label from being deleted before its snapshot is on the list.
func (a *Service) note(label string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.labels[label] = time.Now()
}

// sink ends a drawing when the node does.
type sink struct {
	ctx context.Context
	image.Sink
}

func (s sink) Put(n image.Name, p image.Piece) error {
	if err := s.ctx.Err(); err != nil {
		return err
	}
	return s.Sink.Put(n, p)
}

// of finds what is known of a cut. a.mu is held.
func (a *Service) of(id cutID) *made {
	m := a.made[id]
	if m == nil {
		m = &made{since: time.Now()}
		a.made[id] = m
	}
	return m
}

func (a *Service) finish(id cutID, kept message.Kept, err error) {
	a.mu.Lock()
	m := a.of(id)
	m.done, m.kept, m.err = true, kept, err
	waiting := m.waiting
	m.waiting = nil
	a.mu.Unlock()
	for _, tell := range waiting {
		tell(kept, err)
	}
}

// await calls tell when a cut is on the disk, or is not going to be.
func (a *Service) await(id cutID, tell func(message.Kept, error)) {
	a.mu.Lock()
	if a.made[id] == nil && len(a.made) >= mostMade {
		a.mu.Unlock()
		tell(message.Kept{}, message.Errorf(message.Busy, "node %s has %d snapshots under way, as many as it can; try again", a.host.ID(), mostMade))
		return
	}
	m := a.of(id)
	if !m.done && len(m.waiting) < mostWaiting {
		m.waiting = append(m.waiting, tell)
		a.mu.Unlock()
		return
	}
	kept, err := m.kept, m.err
	if !m.done {
		err = message.Errorf(message.Busy, "%d requests wait already for company %s of this snapshot; try again", mostWaiting, id.company)
	}
	a.mu.Unlock()
	tell(kept, err)
}

// answerKept answers KEPT.
func (a *Service) answerKept(m *message.Message, reply service.Reply) {
	if m.Token == 0 {
		service.Query(a.host, m, reply, service.QueryTimeout, func(context.Context) (any, error) {
			if len(m.Data) > 0 {
				return a.copyOf(string(m.Data))
			}
			return a.copies()
		})
		return
	}
	a.await(cutID{m.Company, m.Token}, func(kept message.Kept, err error) {
		if err != nil {
			reply(m.Fail(err))
			return
		}
		answer := m.Answer(message.Done, "")
		answer.Data = message.JSON(kept)
		reply(answer)
	})
}

const albumDir = "snapshots" // in the node's directory

const snapLabel = "snap " // before a snapshot's id

// recordPiece is a snapshot's own piece, which the value of its label is the body of.
func recordPiece(body []byte) image.Piece { return image.Piece{Kind: image.List, Body: body} }

// copies lists what this node has of each snapshot.
func (a *Service) copies() (all []message.Copy, err error) {
	all = []message.Copy{}
	s, err := a.store()
	if err != nil {
		return nil, err
	}
	labels, err := s.Labels()
	if err != nil {
		return nil, err
	}
	for _, l := range labels {
		if len(l.Name) <= len(snapLabel) || l.Name[:len(snapLabel)] != snapLabel {
			continue
		}
		c := message.Copy{ID: l.Name[len(snapLabel):], Companies: []message.CompanyID{}}
		record, names, err := past.Parse(recordPiece(l.Value))
		if err != nil {
			return nil, err
		}
		here := map[image.Name]bool{}
		for _, n := range l.Roots {
			here[n] = true
		}
		for i, n := range names {
			if here[n] {
				c.Companies = append(c.Companies, record.Companies[i])
			}
		}
		if c.Alone, err = s.Alone(l.Name); err != nil {
			return nil, err
		}
		all = append(all, c)
	}
	return all, nil
}

// answerStore answers STORE: from now on the node keeps a snapshot, with those of its companies that it has.
func (a *Service) answerStore(m *message.Message, reply service.Reply) {
	if m.Value == loadPieces || m.Value == loadForget {
		a.answerLoad(m, reply)
		return
	}
	service.Query(a.host, m, reply, storeTime, func(context.Context) (any, error) { return a.keep(m.Data, m.Token) })
}

const storeTime = 30 * time.Second

func (a *Service) keep(body []byte, token uint64) (c message.Copy, err error) {
	p := recordPiece(body)
	record, names, err := past.Parse(p)
	if err != nil {
		return c, err
	}
	s, err := a.store()
	if err != nil {
		return c, err
	}
	c = message.Copy{ID: p.Name().String(), Companies: []message.CompanyID{}}
	d := s.Draft()
	var roots []image.Name
	for i, n := range names {
		is, err := d.Have(n)
		if err != nil {
			return c, errors.Join(err, d.Drop())
		}
		if is {
			roots, c.Companies = append(roots, n), append(c.Companies, record.Companies[i])
		}
	}
	a.note(snapLabel + c.ID)
	if err := d.Commit(snapLabel+c.ID, body, roots...); err != nil {
		return c, errors.Join(err, d.Drop())
	}
	if token != 0 {
		for _, company := range record.Companies {
			if _, err := s.Remove(cutID{company, token}.label()); err != nil {
				return c, err
			}
		}
	}
	return c, a.drop(token)
}

// find gives pieces from the store; that of a snapshot itself is the value of its label.
func (a *Service) find(n image.Name) (image.Piece, error) {
	s, err := a.store()
	if err != nil {
		return image.Piece{}, err
	}
	got, err := s.Get([]image.Name{n})
	if err == nil {
		return got[0], nil
	}
	if l, found, e := s.Label(snapLabel + n.String()); e == nil && found {
		return recordPiece(l.Value), nil
	}
	return image.Piece{}, err
}

// answerFetch answers FETCH: as many of the pieces as fit.
func (a *Service) answerFetch(m *message.Message, reply service.Reply) {
	names, err := image.ParseNames(m.Data)
	if err != nil || len(names) == 0 {
		reply(m.Answer(message.InvalidArgument, "FETCH names no pieces: their names have 32 bytes each"))
		return
	}
	a.host.Slow(m, reply, service.QueryTimeout, func(context.Context) (*message.Message, error) {
		answer := m.Answer(message.Done, "")
		for _, name := range names {
			p, err := a.find(name)
			if err != nil && answer.Value == 0 {
				return nil, err
			}
			if err != nil || len(answer.Data)+image.Encoded(p) > message.MaxData {
				break
			}
			answer.Data = image.AppendPiece(answer.Data, p)
			answer.Value++
		}
		return answer, nil
	})
}
