package repair

import (
	"slices"

	"dmalloc/message"
)

// keptCases is how many complete cases the status lists.
const keptCases = 32

// Cases returns NodeStatus.Repairs.
func (s *Service) Cases() []message.Repair {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.cases)
}

// Disputed records that the owners of a company differ, and that no majority agrees. It may be called again.
func (s *Service) Disputed(id message.CompanyID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.historyOf(id).repairing: // the repair's own stages say more, and the next comparison calls again
	case s.openCase(id) != nil:
		s.advance(id, message.Disputed)
	default:
		s.begin(id, "the company's state", message.FoundByComparison, message.Disputed)
	}
}

// Agreed records that this node's replica of a company has the same state as a majority. That ends a dispute.
func (s *Service) Agreed(id message.CompanyID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.historyOf(id)
	h.unconfirmed = false
	if !h.repairing {
		s.advance(id, message.Reloaded)
	}
}

// openCase returns a company's case that is not complete, or nil. There is at most one. s.mu is held.
func (s *Service) openCase(id message.CompanyID) *message.Repair {
	for i := range s.cases {
		if c := &s.cases[i]; c.Company == id && !c.Stage.Complete() {
			return c
		}
	}
	return nil
}

// begin adds a case. If the company has an open one, which is a dispute, that continues instead. s.mu is held.
func (s *Service) begin(id message.CompanyID, what string, by message.Finder, stage message.RepairStage) {
	if s.openCase(id) != nil {
		s.advance(id, stage)
		return
	}

	if len(s.cases) >= keptCases {
		complete := func(c message.Repair) bool { return c.Stage.Complete() }
		if oldest := slices.IndexFunc(s.cases, complete); oldest >= 0 {
			s.cases = slices.Delete(s.cases, oldest, oldest+1)
		}
	}

	s.lastNumber++
	c := message.Repair{
		Number:  s.lastNumber,
		Company: id,
		What:    what,
		FoundBy: by,
		FoundMS: s.cfg.Now().UnixMilli(),
		Stage:   stage,
	}
	s.cases = append(s.cases, c)
	s.cfg.Report(c)
}

// advance moves a company's open case, if it has one, to a stage. s.mu is held.
func (s *Service) advance(id message.CompanyID, stage message.RepairStage) {
	c := s.openCase(id)
	if c == nil || c.Stage == stage {
		return
	}
	c.Stage = stage
	if stage.Complete() {
		c.TookMS = max(1, s.cfg.Now().UnixMilli()-c.FoundMS)
	}
	s.cfg.Report(*c)
}

// setStage is advance for a caller that does not hold s.mu.
func (s *Service) setStage(id message.CompanyID, stage message.RepairStage) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.advance(id, stage)
}
