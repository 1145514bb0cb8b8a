package directory

import (
	"encoding/json"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// maxGeneration bounds a company's generation. The log indexes of a generation start at generation * 2^40, and must stay below
// 2^53, above which JSON readers round.
const maxGeneration = 1<<13 - 1

// raiseMinGeneration makes later restores and recoveries start at least this generation. It caps the value at maxGeneration, so
// that a snapshot from the last possible generation can still be restored in a new cluster.
func raiseMinGeneration(d *message.Directory, generation uint64) {
	if rulesFor(d).minGeneration {
		d.MinGeneration = max(d.MinGeneration, min(generation, maxGeneration))
	}
}

// recoverFrom starts a company's next generation (DIRECTORY11) with a single owner: a new replica that starts from the state of
// the replica m.From on the node m.Node. It drops the other owners and any membership change in progress. The request is refused
// if the directory has changed since it was planned, so a duplicate has no effect. The directory cannot tell whether the majority
// is lost; the caller must have checked.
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
	c.Image = ""                        // this generation does not start from a snapshot
	c.Locks = nil                       // they belong to the image
	c.Unindexed = rulesFor(d).nameIndex // its names must be loaded into the index again
	c.Owners = []message.Owner{{Node: n.ID, Replica: c.Next}}
	// The founder's From tells its node which old replica to take the state from.
	c.Founders = []message.Founder{{Node: n.ID, Replica: c.Next, Incarnation: n.Incarnation, From: m.From}}
	c.Next++
	ring.SetCapacities(d)
	return company.Result{Value: c.Generation}
}
