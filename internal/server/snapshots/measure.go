package snapshots

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"dmalloc/internal/server/snapshots/chunkstore"
	"dmalloc/message"
)

const (
	// measureWait is how long a listing waits for a measurement. Its client waits less than a second.
	measureWait = 200 * time.Millisecond
	// measurePauseFactor limits the measurements that nobody has asked for: each is followed by a pause of this many times its
	// duration.
	measurePauseFactor = 20
)

// measurement computes, in the background, how much space removing each snapshot would free. That takes time in proportion to the
// result, so listings of the snapshots (`snap ls`) share one measurement for as long as the store does not change. Service.mu
// guards the fields.
type measurement struct {
	store    *chunkstore.Store
	version  uint64 // the store's Version when the measurement began
	cancel   context.CancelFunc
	done     chan struct{}
	bytes    map[string]snapshotSizes // by label; incomplete until done
	err      error
	pauseEnd time.Time // when the pause after it ends; zero until done
}

// snapshotSizes are the fields Alone and ValueSizes of a message.Copy.
type snapshotSizes struct {
	alone  uint64                       // the bytes that removing the snapshot would free on this node
	values map[message.CompanyID]uint64 // by part, the bytes of its keys, values, documents or registers
}

// measuredSizes returns the sizes of the snapshots, by label. It omits the snapshots that have not been measured
// within measureWait.
func (s *Service) measuredSizes(st *chunkstore.Store) (map[string]snapshotSizes, error) {
	s.mu.Lock()
	m := s.measure(st)
	s.mu.Unlock()

	select {
	case <-m.done:
	case <-time.After(measureWait):
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(m.bytes), m.err
}

// measureInAdvance starts a measurement after the store has changed, so that the next listing has its results. It returns the delay
// until the next attempt, or 0 if there is nothing to retry.
func (s *Service) measureInAdvance(st *chunkstore.Store) time.Duration {
	labels, err := st.Labels()
	taking := slices.ContainsFunc(labels, func(l chunkstore.Label) bool { return strings.HasPrefix(l.Name, cutPrefix) })
	// Do not measure while a snapshot is being taken, because the store is about to change again. Version 0 means that the store
	// has not changed since it was opened, and a restart alone should not make the node read it.
	if err != nil || taking || st.Version() == 0 {
		return 0
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	// If the latest measurement is out of date, wait until it and the pause after it have ended.
	if m := s.measured; m != nil && m.version != st.Version() {
		if m.pauseEnd.IsZero() { // it is still running; if every change restarted it, the node could measure all the time
			return reconcileRetry
		}
		if pause := time.Until(m.pauseEnd); pause > 0 {
			return pause + reconcileDelay
		}
	}
	s.measure(st)
	return 0
}

// measure returns the measurement of the store's current version, and starts it if necessary. The caller holds s.mu.
func (s *Service) measure(st *chunkstore.Store) *measurement {
	version := st.Version()
	if m := s.measured; m != nil {
		if m.store == st && m.version == version && m.err == nil {
			return m
		}
		m.cancel()
	}

	ctx, cancel := context.WithCancel(s.host.Context())
	m := &measurement{
		store:   st,
		version: version,
		cancel:  cancel,
		done:    make(chan struct{}),
		bytes:   map[string]snapshotSizes{},
	}
	s.measured = m
	s.host.Go(func() {
		defer close(m.done)
		defer cancel()
		begin := time.Now()
		err := s.measureLabels(ctx, st, m)

		s.mu.Lock()
		defer s.mu.Unlock()
		if ctx.Err() == nil { // otherwise a newer measurement has replaced m, or the node is stopping
			m.err = err
			m.pauseEnd = time.Now().Add(measurePauseFactor * time.Since(begin))
		}
	})
	return m
}

// measureLabels adds the sizes of each snapshot to m as soon as they are known.
func (s *Service) measureLabels(ctx context.Context, st *chunkstore.Store, m *measurement) error {
	labels, err := st.Labels() // the error is returned last, after the labels that could be read have been measured
	// Ignore the references from cuts. After a restart, the replay of the log may write the cuts of a listed snapshot again.
	// Until those expire, they share all of its chunks, so removing the snapshot would seem to free nothing.
	cuts := keepWithPrefix(slices.Clone(labels), cutPrefix)

	for _, l := range keepWithPrefix(labels, snapshotPrefix) {
		bytes, err := st.ExclusiveBytes(ctx, l.Name, cuts...)
		if err != nil {
			return err
		}
		sizes := snapshotSizes{bytes, s.values.of(ctx, st, l)}
		s.mu.Lock()
		m.bytes[l.Name] = sizes
		s.mu.Unlock()
	}
	return err
}
