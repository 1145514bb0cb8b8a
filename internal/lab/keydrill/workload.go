package keydrill

import (
	"context"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/client"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Format is the oldest cluster format that the workload runs on.
const Format = message.ExpiryFormat

// Config describes the cluster and the workload.
type Config struct {
	Heaps     []*client.Heap // at least one; each request uses a random one
	Companies int            // without the directory
	Namespace string         // of another workload, whose slots are moved too; "" for none
	Seed      uint64
	Begin     time.Time     // of the drill
	Pause     time.Duration // between the rounds of a client
	Timeout   time.Duration // of one call
	Patience  time.Duration // for each final check, on the healed cluster
}

// Workload is the clients of one drill.
type Workload struct {
	cfg        Config
	table      string
	nextValue  atomic.Int64
	lastWriter atomic.Uint64   // the largest token under which an increment was acknowledged
	stop       <-chan struct{} // set by Run
	actors     []*actor

	watchers     []*watcher
	finishing    atomic.Bool // the final checks have begun
	stopWatchers context.CancelFunc
	watching     sync.WaitGroup

	mu      sync.Mutex // guards what follows
	figures Figures
	found   findings
}

// actor is one client. One goroutine at a time uses it.
type actor struct {
	w      *Workload
	ctx    context.Context
	number int // among those with the same work
	rng    *rand.Rand
	work   func(a *actor, round int)
	pause  time.Duration

	keys    [keysPerClient]expiringKey
	puts    []*put
	tenures []tenure
}

// Start creates the table on a healthy cluster and starts the watchers. Unless it fails, the caller must call Abandon, or Run and
// then Finish.
func Start(ctx context.Context, cfg Config) (*Workload, error) {
	w := &Workload{cfg: cfg, table: "drill-keys-" + strings.ToLower(client.NewDocumentID())}
	h := cfg.Heaps[0]
	err := makeTable(ctx, h, w.table)
	if err == nil {
		rows := openingBalances()
		rows[counterKey] = 0
		err = h.Atomically(ctx, func(tx *client.Tx) (err error) {
			for key, n := range rows {
				err = errors.Join(err, w.typed(h).Put(tx, key, n))
			}
			return err
		})
	}
	if err == nil {
		err = w.occupyCompanies(ctx, h)
	}
	// An interrupted drill is still checked and cleaned up, so only the workload itself ends its requests.
	ctx = context.WithoutCancel(ctx)
	if err != nil {
		_ = w.cleanUp(ctx) // the caller reports why the drill cannot start
		return nil, err
	}
	w.addActors(ctx, holders, cfg.Pause, (*actor).holdLock)
	w.addActors(ctx, expiryClients, cfg.Pause, (*actor).expireKey)
	w.addActors(ctx, 1, cfg.Pause, (*actor).transact)
	w.addActors(ctx, 1, cfg.Pause, (*actor).audit)
	w.addActors(ctx, 1, exportEvery, (*actor).copyTable)
	if cfg.Companies > 1 {
		w.addActors(ctx, 1, moveEvery, (*actor).moveSlots)
	}
	w.startWatchers(ctx)
	return w, nil
}

// occupyCompanies stores one value in each company, in a table of its own. A company reserves an arena for its first value, and
// slot moves bring values to all companies. The drill compares the used bytes before and after its run, and would take an arena
// that was reserved in between for a leak.
func (w *Workload) occupyCompanies(ctx context.Context, h *client.Heap) error {
	name := w.table + "-anchors"
	t, err := h.MakeTable(ctx, intTable(name))
	if err != nil {
		return err
	}
	empty := map[message.CompanyID]bool{}
	for slot := range t.SlotCount() {
		empty[t.SlotOwner(slot)] = true
	}
	for i := 0; err == nil && len(empty) > 0; i++ {
		var c message.CompanyID
		if c, err = h.TablePlace(ctx, name, strconv.Itoa(i)); err == nil && empty[c] {
			delete(empty, c)
			err = client.TableOf[string, int64](h, name).Put(ctx, strconv.Itoa(i), 1)
		}
	}
	return err
}

func (w *Workload) addActors(ctx context.Context, n int, pause time.Duration, work func(*actor, int)) {
	for i := range n {
		rng := rand.New(rand.NewPCG(w.cfg.Seed, 0x6e75+uint64(len(w.actors))))
		w.actors = append(w.actors, &actor{w: w, ctx: ctx, number: i, rng: rng, work: work, pause: pause})
	}
}

func makeTable(ctx context.Context, h *client.Heap, name string) error {
	_, err := h.MakeTable(ctx, intTable(name))
	return err
}

func intTable(name string) message.Table {
	return message.Table{Name: name, Key: "text", Types: []json.RawMessage{[]byte(`"int"`)}}
}

func (w *Workload) typed(h *client.Heap) *client.Table[string, int64] {
	return client.TableOf[string, int64](h, w.table)
}

// Run works until stop is closed, which the caller does after it has healed the cluster. Each client then plays one more round,
// so that even a short drill with heavy faults uses every feature.
func (w *Workload) Run(stop <-chan struct{}) {
	w.stop = stop
	var wg sync.WaitGroup
	for _, a := range w.actors {
		wg.Go(func() {
			for round, last := 0, false; !last; round++ {
				last = !w.running()
				a.work(a, round)
				select {
				case <-stop:
				case <-time.After(a.pause):
				}
			}
		})
	}
	wg.Wait()
}

func (w *Workload) running() bool {
	select {
	case <-w.stop:
		return false
	default:
		return true
	}
}

// Finish makes the final checks, checks the recorded history and removes the workload's tables. Clocks lists the injected skews.
func (w *Workload) Finish(ctx context.Context, clocks []Skew) (Figures, []Finding) {
	ctx = context.WithoutCancel(ctx)
	w.finishing.Store(true)
	var puts []*put
	var tenures []tenure
	for _, a := range w.actors {
		for _, k := range a.keys {
			if k.survives() {
				a.get(k.last)
			}
		}
		puts, tenures = append(puts, a.puts...), append(tenures, a.tenures...)
	}
	w.awaitExpiries(ctx, puts, clocks)
	rows, err := w.awaitWatchers(ctx)
	w.endWatchers()

	found := slices.Concat(checkLocks(tenures, clocks), checkExpiry(puts, clocks))
	if err != nil {
		w.find(CheckStuck, "cannot list table %s after healing: %v", w.table, err)
	} else {
		found = append(found, checkCounter(tenures, rows[counterKey].value)...)
		if why := tornLedger(rows); why != "" {
			w.find(CheckTorn, "in the end, the table has %s", why)
		}
	}
	for _, x := range w.watchers {
		w.figures.Events += len(x.events)
		found = append(found, checkWatch(x.name(), x.events, puts, clocks)...)
	}
	if err := w.cleanUp(ctx); err != nil {
		w.find(CheckStuck, "cannot remove table %s and its lock after healing: %v", w.table, err)
	}
	return w.figures, append(found, w.found...)
}

// Abandon removes what Start has made, for a drill that cannot begin.
func (w *Workload) Abandon(ctx context.Context) {
	w.endWatchers()
	_ = w.cleanUp(context.WithoutCancel(ctx)) // the caller reports why the drill cannot start
}

// cleanUp drops the table and its copies, and releases the lock.
func (w *Workload) cleanUp(ctx context.Context) error {
	return w.retry(ctx, func(ctx context.Context, h *client.Heap) error {
		tables, err := h.Tables(ctx)
		for _, t := range tables {
			if strings.HasPrefix(t.Name, w.table) {
				err = errors.Join(err, h.DropTable(ctx, t.Name))
			}
		}
		return errors.Join(err, w.freeLock(ctx, h))
	})
}

// retry repeats a step until it succeeds or Config.Patience is over, and returns its last error. The last attempt gets a whole
// timeout, so that the error explains the failure.
func (w *Workload) retry(ctx context.Context, step func(context.Context, *client.Heap) error) error {
	for i, limit := 0, w.now()+w.cfg.Patience; ; i++ {
		attempt, cancel := context.WithTimeout(ctx, w.cfg.Timeout)
		err := step(attempt, w.cfg.Heaps[i%len(w.cfg.Heaps)])
		cancel()
		if err == nil || w.now() > limit || !wait.Sleep(ctx, w.cfg.Pause) {
			return err
		}
	}
}

func (w *Workload) now() time.Duration { return time.Since(w.cfg.Begin) }

func (w *Workload) count(update func(*Figures)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	update(&w.figures)
}

func (w *Workload) find(check, format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.found.add(check, format, args...)
}

// call makes one request through a random client, and times it.
func (a *actor) call(request func(context.Context, *client.Heap) error) (span, error) {
	ctx, cancel := context.WithTimeout(a.ctx, a.w.cfg.Timeout)
	defer cancel()
	start := a.w.now()
	err := request(ctx, a.w.cfg.Heaps[a.rng.IntN(len(a.w.cfg.Heaps))])
	call := span{start, a.w.now()}
	a.w.checkError(err)
	return call, err
}

// checkError reports an error that no fault can explain.
func (w *Workload) checkError(err error) {
	if e, ok := errors.AsType[*message.Error](err); ok && (e.Code == message.Internal || e.Code == message.InvalidArgument || e.Code == message.Unsupported) {
		w.find(CheckDefect, "a request on table %s failed at %s with %s: %v", w.table, at(w.now()), e.Code, err)
	}
}

func (a *actor) sleep(d time.Duration)      { wait.Sleep(a.ctx, d) }
func (a *actor) sleepUntil(t time.Duration) { a.sleep(t - a.w.now()) }
