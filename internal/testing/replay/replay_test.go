package replay

import (
	"flag"
	"fmt"
	"slices"
	"testing"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
)

var corpusDir = flag.String("corpus", "testdata", "the directory of the logs")

// REPLAY1 and REPLAY2, for every released format. A new release therefore fails here until its logs are recorded.
func TestReplay(t *testing.T) {
	for release := message.OldestFormat; release <= message.PreviousFormat; release++ {
		t.Run(fmt.Sprint("release-", release), func(t *testing.T) {
			count := 0
			for l := range readLogs(t, release) {
				if l.Large && testing.Short() {
					break
				}
				count++
				t.Run(l.Name, func(t *testing.T) {
					if err := replay(l); err != nil {
						t.Error(err)
					}
				})
			}
			if count == 0 {
				t.Errorf("%s has no logs", corpusFile(release))
			}
		})
	}
}

// replay returns the first difference between the present code and the released code.
//
// It runs two replicas. One applies the whole log. The other starts again from each Raft snapshot that the release has written.
func replay(l *log) error {
	whole, err := newMachine(l.Start, nil)
	if err != nil {
		return err
	}

	var restarted machine
	for i, s := range l.Steps {
		where := fmt.Sprintf("step %d, by the release of format %d", i, s.Release)
		if err := s.check(whole); err != nil {
			return fmt.Errorf("%s: %w", where, err)
		}

		if s.State != nil && s.State.Snapshot != nil {
			restarted, err = newMachine(l.Start, s.State.Snapshot)
			if err != nil {
				return fmt.Errorf("%s: load the Raft snapshot: %w", where, err)
			}
		}
		if restarted == nil {
			continue
		}
		if err := s.check(restarted); err != nil {
			return fmt.Errorf("%s, after a start from its Raft snapshot: %w", where, err)
		}
	}
	return nil
}

// check takes the step, and compares the outcome with the recorded one.
func (s *step) check(m machine) error {
	switch {
	case s.Entry != nil:
		return s.Entry.check(m, s.Release)
	case s.State != nil:
		return s.State.check(m)
	}
	m.(companyMachine).recover(s.Recover)
	return nil
}

func (s *state) check(m machine) error {
	got, err := m.checksum()
	if err != nil {
		return err
	}
	if got != s.Checksum {
		return fmt.Errorf("the state has the checksum %s, want %s", got, s.Checksum)
	}
	return nil
}

// textsFixedSince is the first release whose stored refusals have kept their wording.
const textsFixedSince = 5

func (e *entry) check(m machine, release int) error {
	batch, err := message.DecodeBatch(slices.Clone(e.Bytes))
	if err != nil {
		return fmt.Errorf("decode entry %d: %w", e.Index, err)
	}
	applied := m.Apply(e.Index, batch)
	if len(applied.Results) != len(e.Replies) {
		return fmt.Errorf("entry %d has %d results, want %d", e.Index, len(applied.Results), len(e.Replies))
	}

	for i, want := range e.Replies {
		request, result := batch.Messages[i], &applied.Results[i]
		got := replyOf(result.Answer(request), result.Text, e.Index)
		if got.Code != want.Code || got.operands != want.operands {
			return fmt.Errorf("entry %d, message %d (%s):\n got %+v\nwant %+v", e.Index, i, request, got, want)
		}

		// A text that is only shown may be reworded. One that is stored is part of the state.
		textIsState := release >= textsFixedSince && m.stores(request, result.Code)
		if textIsState && got.Text != want.Text {
			return fmt.Errorf("entry %d, message %d (%s) stores the text\n     %q\nwant %q", e.Index, i, request, got.Text, want.Text)
		}
	}

	var roots []string
	for _, cut := range applied.Cuts {
		root, _, err := cut.WriteChunks(image.NewMemStore(), new(company.ChunkCache))
		if err != nil {
			return fmt.Errorf("write the heap snapshot of entry %d: %w", e.Index, err)
		}
		roots = append(roots, root.String())
	}
	if !slices.Equal(roots, e.Roots) {
		return fmt.Errorf("entry %d captures heap snapshots with the roots %v, want %v", e.Index, roots, e.Roots)
	}
	return nil
}
