package documents

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/documents/mirror"
	"dmalloc/internal/server/service"
	"dmalloc/message"
)

// mirrorManager runs one mirror for each company that this node leads and each namespace with the pager remote or sim. A mirror
// replicates the company's documents of that namespace to and from a remote service (package mirror). With sim, the remote
// service is simulated by another local namespace.
type mirrorManager struct {
	host  service.Host
	cfg   Config
	feeds *feedTable

	mu    sync.Mutex
	tasks map[mirrorKey]*mirrorTask
}

// mirrorKey identifies a mirror. A change of the pager's options replaces the mirror, and so does a change of the slots (the
// parts of the table) that the company stores. While slots move, both companies mirror the documents that have moved, which is
// harmless.
type mirrorKey struct {
	table, options string
	slots          string
	company        message.CompanyID
	replica        *owner.Replica // a repair starts another one
}

// mirrorTask is the goroutine of one mirror.
type mirrorTask struct {
	cancel context.CancelFunc
	done   chan struct{}
	sought chan [][]byte // keys of documents that somebody watches
}

// reconcile starts missing mirrors, and cancels those that this node should no longer run.
func (s *mirrorManager) reconcile() {
	wanted := map[mirrorKey]bool{}
	s.mu.Lock()
	defer s.mu.Unlock()

	// Forget the mirrors that have ended.
	for key, task := range s.tasks {
		select {
		case <-task.done:
			delete(s.tasks, key)
		default:
		}
	}

	// Start the missing ones. Current excludes a replica that a restore of its company has left behind.
	for _, t := range s.host.Directory().Namespaces() {
		if !t.Pager.Mirrors() {
			continue
		}
		for _, r := range s.host.Replicas() {
			storesTable := r.ID != 0 && int(r.ID) < t.Reach() // the table's keys are in the companies 1 to Reach()-1
			if !storesTable || !r.Leads() || !s.cfg.Current(r) {
				continue
			}
			key := mirrorKey{
				table:   t.ID,
				options: string(t.Pager.Options),
				slots:   fmt.Sprint(t.SlotsOf(r.ID)),
				company: r.ID,
				replica: r,
			}
			wanted[key] = true
			if s.tasks[key] == nil {
				s.start(key, t, r)
			}
		}
	}

	for key, task := range s.tasks {
		if !wanted[key] {
			task.cancel() // a later tick removes it
		}
	}
}

// start runs a mirror of table t for the replica r, unless the node is stopping. The caller holds s.mu.
func (s *mirrorManager) start(key mirrorKey, t message.Table, r *owner.Replica) {
	ctx, cancel := context.WithCancel(s.host.Context())
	task := &mirrorTask{cancel: cancel, done: make(chan struct{}), sought: make(chan [][]byte, 16)}
	newFeed := func() mirror.Feed {
		feed := &localFeed{feeds: s.feeds, r: r, table: t.ID}
		return feed.changed
	}

	started := s.host.Go(func() {
		defer close(task.done)
		defer cancel()
		mirror.Run(ctx, mirror.Config{
			Heap:    s.host.Heap(),
			Table:   t,
			Company: r.ID,
			Hosts:   s.cfg.Pagers,
			Dial:    s.cfg.Dial,
			Log:     s.host.Log(),
			NewFeed: newFeed,
			Sought:  task.sought,
		})
	})
	if !started {
		cancel()
		return
	}
	s.tasks[key] = task
}

// seek passes the keys of items to the mirrors of their namespaces in company c, which then fetch those documents from the remote
// side. If a mirror's queue is full, the keys are dropped, and it finds the documents when it next lists the remote namespace.
func (s *mirrorManager) seek(c message.CompanyID, items []message.Item) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for mirrored, task := range s.tasks {
		if mirrored.company != c {
			continue
		}
		var keys [][]byte
		for i := range items {
			key := items[i].Key
			if len(key) > message.TableID && hex.EncodeToString(key[:message.TableID]) == mirrored.table {
				keys = append(keys, key)
			}
		}
		if len(keys) > 0 {
			select {
			case task.sought <- keys:
			default:
			}
		}
	}
}

// handleSeek serves SEEK, with which a client announces that it watches documents that may exist only on the remote side.
func (s *Service) handleSeek(m *message.Message, reply service.Reply) {
	items, err := message.ParseItems(m.Data)
	if err != nil {
		reply(m.Answer(message.InvalidArgument, err.Error()))
		return
	}

	r := s.host.Route(m, reply)
	if r == nil {
		return
	}
	if !r.Leads() {
		reply(r.NotLeader(m))
		return
	}
	s.mirrors.seek(m.Company, items)
	reply(m.Answer(message.Done, ""))
}

// localFeed tells a mirror which keys of its table have changed in a local replica.
type localFeed struct {
	feeds  *feedTable
	r      *owner.Replica
	table  string // hexadecimal ID
	begun  bool   // cursor is valid
	cursor uint64
}

// changed is a mirror.Feed: it waits for changes, and returns their keys. It sets all, which means that any key
// may have changed, at the first call and whenever the feed no longer has the changes since the cursor.
func (f *localFeed) changed(ctx context.Context) (keys [][]byte, all bool, err error) {
	id, err := hex.DecodeString(f.table)
	if err != nil {
		return nil, false, err
	}

	again := time.NewTicker(feedIdleTimeout / 3) // keeps the feed from being closed as idle
	defer again.Stop()
	for {
		feed := f.feeds.subscribe(f.r)
		if !f.begun {
			feed.mu.Lock()
			f.cursor = feed.last
			f.begun = true
			feed.mu.Unlock()
			return nil, true, nil
		}

		// next is the new cursor, lost means that the feed no longer reaches back to the old one, and more is closed by the next
		// change.
		rows, next, lost, more := feed.since(f.cursor, []string{string(id)})
		f.cursor = next
		if lost {
			f.begun = false
			continue
		}
		if len(rows) > 0 {
			changes, err := message.ParseFeedRows(rows)
			for i := range changes {
				keys = append(keys, changes[i].Key)
			}
			return keys, false, err
		}

		select {
		case <-more:
		case <-again.C:
		case <-ctx.Done():
			return nil, false, ctx.Err()
		}
	}
}

// handleTableAdd serves TABLEADD. It refuses a namespace whose pager this node could not serve, and passes the rest to
// the directory.
func (s *Service) handleTableAdd(m *message.Message, reply service.Reply) {
	var t message.Table
	if json.Unmarshal(m.Data, &t) == nil { // the directory validates the rest
		if err := mirror.CheckAllowed(t.Pager, s.cfg.Pagers); err != nil {
			reply(m.Answer(message.CodeOf(err), err.Error()))
			return
		}
	}
	s.cfg.AddTable(m, reply)
}
