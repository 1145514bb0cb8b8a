package replay

import (
	"bytes"
	"encoding/hex"
	"encoding/json"

	"dmalloc/internal/core/cluster/directory"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// machine is one of the present state machines.
type machine interface {
	Apply(index uint64, b *message.Batch) company.Applied
	// checksum returns what state.Checksum records, or an error if the state violates an invariant.
	checksum() (string, error)
	// stores reports whether the machine has stored its reply to m, which it has just answered with the given code.
	stores(m *message.Message, code message.Code) bool
}

// newMachine returns the machine that a log starts with or, if snapshot is not nil, the one in that Raft snapshot.
func newMachine(s start, snapshot []byte) (machine, error) {
	if s.Company != nil {
		cfg := company.Config{
			ID:         s.Company.ID,
			Capacity:   s.Company.Capacity,
			Cluster:    s.Company.Cluster,
			Thresholds: &message.Thresholds{RetryRecords: s.Company.Thresholds.RetryRecords},
		}
		if snapshot == nil {
			return companyMachine{company.New(cfg)}, nil
		}
		c, err := company.Load(bytes.NewReader(snapshot), cfg)
		return companyMachine{c}, err
	}

	if snapshot != nil {
		d, err := directory.Load(bytes.NewReader(snapshot))
		return directoryMachine{d}, err
	}
	var settings message.Settings
	if err := json.Unmarshal(s.Settings, &settings); err != nil {
		return nil, err
	}
	return directoryMachine{directory.New(ring.Plan(settings, s.Hosts))}, nil
}

type companyMachine struct{ *company.Company }

func (c companyMachine) checksum() (string, error) {
	if err := c.Verify(); err != nil {
		return "", err
	}
	tree, err := c.Snapshot().Tree(func(int) error { return nil })
	if err != nil {
		return "", err
	}
	return tree.Sums(0, message.VerifyRoot).Root, nil
}

func (c companyMachine) stores(m *message.Message, _ message.Code) bool { return c.HasReply(m) }

// recover does what the first owner of a new generation does after `recover`.
func (c companyMachine) recover(firstIndex uint64) {
	c.Renew(firstIndex)
	c.NoteLostReplies()
}

type directoryMachine struct{ *directory.State }

func (d directoryMachine) checksum() (string, error) {
	if err := d.Check(); err != nil {
		return "", err
	}
	sum := d.Snapshot().Checksum()
	return hex.EncodeToString(sum[:]), nil
}

func (d directoryMachine) stores(m *message.Message, code message.Code) bool {
	const repliesStoredSince = 6
	mayBeRepeated := code == message.Busy || code == message.Stale || code == message.Retry
	if mayBeRepeated || code == message.TooOld {
		return false
	}
	return d.Current().Format() >= repliesStoredSince && m.Client != (message.ClientID{})
}
