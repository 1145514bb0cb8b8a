package directory

import (
	"encoding/json"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/ring"
	"dmalloc/message"
)

// maxGeneration bounds the generations of a company. A log's indexes begin at generation * 2^40 in each, and stay below
// 2^53, beyond which JSON's readers round.
const maxGeneration = 1<<13 - 1

// recoverFrom begins a company's next generation (DIRECTORY11): one owner, in a new replica, with what the named one holds. Its
// other owners leave the list, and so does a change of them that was under way. If the directory has changed since the request
// was planned, it is refused, so a repetition does nothing. The directory does not know whether a majority is lost: the caller
// has looked.
func recoverFrom(d *message.Directory, data []byte) company.Result {
	var m message.Move
	if err := json.Unmarshal(data, &m); err != nil {
		return refuse(message.InvalidArgument, "the description of a recovery is not JSON")
	}
	c := d.Company(m.Company)
	if c == nil {
		return noCompany(d, m.Company)
	}
	if c.ID == 0 {
		return refuse(message.Unsupported, "the directory cannot begin anew in this way, because it would have to agree to that itself")
	}
	if m.Epoch != d.Epoch {
		return refuse(message.Stale, "the directory changed from epoch %d to %d after this recovery was planned; plan it again", m.Epoch, d.Epoch) // DIRECTORY6
	}
	if o := c.Owner(m.From); o == nil || o.Node != m.Node {
		return refuse(message.InvalidArgument, "company %s has no replica %d on node %s", c.ID, m.From, m.Node)
	}
	n := d.Node(m.Node)
	if n == nil || n.Gone {
		return noNode(d, m.Node)
	}
	if d.NextGeneration(c.ID) > maxGeneration {
		return refuse(message.OutOfMemory, "company %s has begun anew %d times, as often as it can", c.ID, c.Generation)
	}
	c.Generation = d.NextGeneration(c.ID)
	c.Image, c.Unindexed = "", HasTags(d)
	c.Owners = []message.Owner{{Node: n.ID, Replica: c.Next}}
	c.Founders = []message.Founder{{Node: n.ID, Replica: c.Next, Incarnation: n.Incarnation, From: m.From}}
	c.Next++
	ring.Share(d)
	return company.Result{Value: c.Generation}
}
