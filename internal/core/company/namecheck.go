package company

import "dmalloc/message"

// checkNames refuses a request unless each allocation that it reaches by name still has that name (TAG4). The client has looked
// the names up earlier, and lists each in m.NameChecks with the address and the tag that it got. The list also has the
// checks of serials (serial.go).
func (c *Company) checkNames(m *message.Message) *Result {
	for _, check := range m.NameChecks {
		if check.Serial != 0 {
			if stale := c.checkSerial(m, check); stale != nil {
				return stale
			}
			continue
		}
		if x, ok := c.tagAt(check.Address); ok && x.ID == check.Tag && x.Name == check.Name {
			continue
		}
		r := refuse(message.NotAllocated,
			"the allocation named %s at %s was freed or lost its name during the request; nothing was changed; run `name ls` to list the names",
			message.Quote(check.Name), check.Address)
		r.Index = c.index
		return &r
	}
	return nil
}

// describeNamed adds to the reply of a lookup what a client needs to check its later requests: the size of the allocation at a, and
// its transaction if it spans companies.
func (c *Company) describeNamed(reply *message.Message, a message.Addr) {
	r, _ := c.recordAt(c.at(a))
	reply.Size = r.size
	if r.isHome {
		reply.Txn = c.linkAt(r.at).txn
	}
}
