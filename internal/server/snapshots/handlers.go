package snapshots

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"dmalloc/client/snapshots"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/core/snapshots/past"
	"dmalloc/internal/server/service"
	"dmalloc/message"
)

// fetchBudget is how long a FETCH reads further chunks. Callers wait less than a second, and then look for the chunks
// elsewhere, so on a slow disk a full reply would never arrive in time.
const fetchBudget = 200 * time.Millisecond

// handleKept serves KEPT, which has three forms:
//
//   - With m.Token, it waits until this node has written the cut with that token.
//   - With a snapshot's ID in m.Data, it reports which parts of that snapshot this node stores.
//   - With neither, it reports that for all snapshots.
//
// In the last two forms, m.Value may be the token of a snapshot that is still being taken, which the request keeps alive.
func (s *Service) handleKept(m *message.Message, reply service.Reply) {
	if m.Token == 0 {
		keepsAlive := m.Value != 0
		if keepsAlive {
			s.keepAlive(m.Value, string(m.Data))
		}
		service.Query(s.host, m, reply, service.QueryTimeout, func(context.Context) (any, error) {
			if len(m.Data) > 0 {
				// A keep-alive only polls for progress, so it does not make the node read and verify the snapshot.
				return s.copyOf(string(m.Data), !keepsAlive)
			}
			return s.listCopies()
		})
		return
	}

	s.awaitCut(cutID{m.Company, m.Token}, func(kept message.Kept, err error) {
		if err != nil {
			reply(m.Fail(err))
			return
		}
		answer := m.Answer(message.Done, "")
		answer.Data = message.JSON(kept)
		reply(answer)
	})
}

// listCopies lists what this node stores of each snapshot.
func (s *Service) listCopies() (all []message.Copy, err error) {
	all = []message.Copy{}
	st, err := s.openStore()
	if err != nil {
		return nil, err
	}
	labels, err := st.Labels()
	if err != nil {
		return nil, err
	}
	measured, err := s.measuredSizes(st)
	if err != nil {
		return nil, err
	}

	for _, l := range labels {
		id, isSnapshot := strings.CutPrefix(l.Name, snapshotPrefix)
		if !isSnapshot || id == "" {
			continue
		}
		// The label's value is the manifest. names[i] is the root chunk of parts[i].
		c := message.Copy{ID: id, Companies: []message.CompanyID{}}
		record, images, err := past.Parse(manifestChunk(l.Value))
		if err != nil {
			return nil, err
		}
		c.TableCount = message.CountTables(record.Tables)
		parts, names := record.Companies, images
		if record.RegisterCount() > 0 { // clients count the parts, and know only this number to tell how many there should be
			parts, names = past.Parts(record, images)
		}
		c.Companies = intactParts(st, parts, names, l.Roots)
		sizes, known := measured[l.Name]
		c.Alone = sizes.alone // the bytes that removing the snapshot would free
		c.AloneUnknown = !known
		c.ValueSizes = sizes.values
		all = append(all, c)
	}
	return all, nil
}

// copyOf returns what this node stores of one snapshot. Unlike listCopies, it reads only that snapshot's label. If verify is
// set, it lists no part before it has read the chunks of all of them (SNAPSHOTS8).
func (s *Service) copyOf(id string, verify bool) (c message.Copy, err error) {
	// Work is the store's progress counter. The client keeps waiting for as long as it grows.
	c = message.Copy{ID: id, Companies: []message.CompanyID{}, Work: new(s.work.Load())}
	if id == "-" { // the client's placeholder for a snapshot that has no ID yet
		return c, nil
	}

	st, err := s.openStore()
	if err != nil {
		return c, err
	}
	if verify {
		verified, err := s.awaitVerification(st, id)
		if err != nil || !verified {
			c.Verifying = !verified // the reading continues in the background, and the client asks again
			return c, err
		}
		c.Lost = s.isLost(id)
	}

	l, found, err := st.Label(snapshotPrefix + id)
	if err != nil || !found {
		return c, err
	}
	parts, names, err := manifestParts(l.Value)
	c.Companies = intactParts(st, parts, names, l.Roots)
	return c, err
}

// handleStore serves STORE, which either commits a snapshot or is a step of an upload.
func (s *Service) handleStore(m *message.Message, reply service.Reply) {
	q := m.StoreRequest()
	if q.Step == message.StoreChunks || q.Step == message.StoreDiscard {
		s.handleUpload(m, reply)
		return
	}
	service.Query(s.host, m, reply, untilDone, func(ctx context.Context) (any, error) {
		return s.commitSnapshot(ctx, m.Data, q)
	})
}

// commitSnapshot stores a snapshot's manifest, which is body. It durably puts the manifest, and those of its parts that are
// stored here, under the snapshot's label. It then releases the cuts or the upload that q.Token identifies. The result lists the
// parts.
func (s *Service) commitSnapshot(ctx context.Context, body []byte, q message.StoreRequest) (c message.Copy, err error) {
	manifest := manifestChunk(body)
	parts, names, err := manifestParts(body)
	if err != nil {
		return c, err
	}
	st, err := s.writableStore()
	if err != nil {
		return c, err
	}
	c = message.Copy{ID: manifest.Name().String(), Companies: []message.CompanyID{}}
	d := st.Draft()

	// The registers belong to no cut, so the nodes that store them fetch them from the source that the request names.
	i := slices.Index(parts, message.RegisterPart)
	canFetchRegisters := i >= 0 && q.HasSource
	if canFetchRegisters && s.storesRegisters() {
		from := snapshots.NewChunkReader(ctx, s.host.Heap().SnapshotClient, []message.NodeID{q.Source})
		// A failure is not fatal: the reply then omits the registers, and reconcile tries again.
		if err := image.Copy(d, from, names[i]); err != nil {
			s.host.Log().Warn("fetching the registers of a snapshot failed", "snapshot", c.ID[:8], "error", err)
		}
	}

	// Find the parts that are stored here. They become the roots of the label.
	earlier, _, err := st.Label(snapshotPrefix + c.ID) // it exists if the snapshot is being loaded a second time
	if err != nil {
		return c, errors.Join(err, d.Abort())
	}
	var roots []image.Name
	for i, n := range names {
		s.rescue(d, n) // copies the part from a store that was set aside, if one has it
		intact, err := d.Have(n)
		if err != nil {
			return c, errors.Join(err, d.Abort())
		}
		if intact {
			c.Companies = append(c.Companies, parts[i])
		}
		// A damaged part stays if the label had it before, because it may have the only copies of its undamaged chunks.
		if intact || slices.Contains(earlier.Roots, n) {
			roots = append(roots, n)
		}
	}

	// Protect the label from garbage collection before writing it, because the directory does not list the snapshot yet.
	if err := s.markPending(ctx, st, c.ID); err != nil {
		return c, errors.Join(err, d.Abort())
	}
	if err := d.Commit(snapshotPrefix+c.ID, body, roots...); err != nil {
		return c, errors.Join(err, d.Abort())
	}

	s.noteStored(st, c.ID, parts, names, roots) // for the node's report of missing copies
	s.triggerReconcile()                        // schedules its removal, in case it is never listed
	if q.Token != 0 {
		// The snapshot's label now keeps the chunks, so the cuts' labels can go. removeLateCuts handles those not yet written.
		s.noteManifest(q.Token, c.ID, parts)
		for _, company := range parts {
			if _, err := st.Remove(cutID{company, q.Token}.label()); err != nil {
				return c, err
			}
		}
	}
	return c, s.closeUpload(q.Token) // does nothing unless the token belongs to an upload
}

// storesRegisters reports whether this node is one of those that store the registers of a snapshot.
func (s *Service) storesRegisters() bool {
	nodes := ring.SnapshotNodes(s.host.Directory(), message.RegisterPart)
	return slices.Contains(nodes, s.host.ID())
}

// handleFetch serves FETCH. It returns as many of the requested chunks as fit into one reply and into fetchBudget,
// and at least one.
func (s *Service) handleFetch(m *message.Message, reply service.Reply) {
	names, err := image.ParseNames(m.Data)
	if err != nil || len(names) == 0 {
		reply(m.Answer(message.InvalidArgument, "FETCH requires one or more chunk hashes of 32 bytes each"))
		return
	}
	s.host.Slow(m, reply, service.QueryTimeout, func(context.Context) (*message.Message, error) {
		st, err := s.openStore()
		if err != nil {
			return nil, err
		}

		answer := m.Answer(message.Done, "") // its Value counts the chunks
		begin := time.Now()
		// Allocate the reply once, assuming that the chunks are pages with a small header. Growing it would create garbage, and
		// each of Go's collections costs more as the node's data grows.
		answer.Data = make([]byte, 0, min(len(names)*(message.PageSize+16), message.MaxData))
		for p, err := range st.Chunks(names) {
			if err != nil {
				// It may be a manifest, or be in a store that was set aside.
				if other, found := s.findElsewhere(st, names[answer.Value]); found { // Value is the index of this chunk
					p, err = other, nil
				}
			}
			// Only the failure of the first chunk is an error. A later one ends the reply, and the caller asks again from there.
			if err != nil && answer.Value == 0 {
				return nil, err
			}
			if err != nil || len(answer.Data)+image.Encoded(p) > message.MaxData {
				break
			}

			answer.Data = image.AppendPiece(answer.Data, p)
			answer.Value++
			// The threshold FetchChunks, if it is set, also limits the number of chunks in a reply.
			if time.Since(begin) > fetchBudget || answer.Value == uint64(s.cfg.Thresholds.FetchChunks) {
				break
			}
		}
		return answer, nil
	})
}
