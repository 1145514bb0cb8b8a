package transfer

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"

	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/kv"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// planLabel is the step of a keyed import that pins its plan.
const planLabel = "plan"

// plan is everything that decides which rows an import sends in which request. Under an idempotency key, all attempts use the plan
// of the first. They then send the same requests, and the companies apply each of those once (TRANSFER4).
type plan struct {
	Table       message.Table `json:"table"`       // only its ID and its slot map matter
	Generations uint64        `json:"generations"` // every restore or recovery increases it
	Rows        []byte        `json:"rows"`        // the hash of the sorted rows
	BatchKeys   int           `json:"batch_keys"`
	BatchBytes  int           `json:"batch_bytes"`
	NowMS       int64         `json:"now_ms"` // rows whose deadline is not later are skipped
}

func errPlanOutdated(why string) error {
	return message.Errorf(message.TooOld,
		"an earlier attempt at the import with this idempotency key may have written rows, and %s; "+
			"this attempt wrote none; check the data, and import the file with a new key", why)
}

// refuseIfDropped keeps a retry from creating the table again that an earlier attempt has written to.
func (im *importer) refuseIfDropped() error {
	if im.keyed == nil || im.schema != nil {
		return nil
	}
	ctx, cancel := im.step()
	defer cancel()
	_, found, err := idempotency.Recall[plan](ctx, im.keyed.Client, planLabel)
	if !found {
		return err
	}
	// A concurrent attempt may have created the table since this one looked for it.
	d, err := im.store.Decided(ctx)
	if err == nil && d.Table(im.name) == nil {
		return errPlanOutdated("the table has been dropped since")
	}
	return err
}

// makePlan returns the plan, and the Store from which the writes derive theirs. The table must exist.
func (im *importer) makePlan() (p plan, st *kv.Store, err error) {
	ctx, cancel := im.step()
	defer cancel()

	own := plan{Table: im.schema.Table, Generations: im.planned.Generations(), Rows: im.rowsHash}
	own.Table.Types, own.Table.Pager = nil, nil
	own.BatchKeys, own.BatchBytes = batchLimits(im.store)
	if im.deadlines {
		own.NowMS, err = clusterTime(ctx, im.store, im.schema)
	}
	if err != nil || im.keyed == nil {
		return own, im.store, err
	}

	p, err = idempotency.Pin(ctx, im.keyed.Client, planLabel, idempotency.Lookup[plan]{Value: own})
	switch {
	case err != nil:
		return p, nil, err
	case p.Generations != own.Generations:
		return p, nil, errPlanOutdated("a restore or a recovery has followed it")
	case p.Table.ID != own.Table.ID:
		return p, nil, errPlanOutdated("the table has been dropped since")
	case !slices.Equal(p.Rows, own.Rows):
		return p, nil, errPlanOutdated("it had other options, or the table had another type")
	}
	// The directory may forget the plan before the companies forget their replies. Those must not answer another plan's requests.
	return p, im.keyed.Branch(fmt.Sprintf("rows %x", sha256.Sum256(message.JSON(p)))), nil
}

// clusterTime returns the earliest Unix time, in milliseconds, on the clocks of the leaders of a table's companies. Keys expire by
// those clocks, so a row whose deadline is not later has expired wherever it belongs.
func clusterTime(ctx context.Context, st *kv.Store, s *kv.Schema) (int64, error) {
	companies := s.CompanyIDs()
	times := make([]int64, len(companies))
	err := wait.Each(companies, func(c message.CompanyID) (err error) {
		times[slices.Index(companies, c)], err = leaderTime(ctx, st, c)
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("read the cluster's clocks: %w", err)
	}
	return slices.Min(times), nil
}

// leaderTime returns the Unix time, in milliseconds, on the clock of a company's leader.
func leaderTime(ctx context.Context, st *kv.Store, c message.CompanyID) (int64, error) {
	for {
		a, err := st.Ask(ctx, c, message.New(message.LOOK)) // an empty read, which the leader answers
		if err != nil {
			return 0, err
		}
		a, err = st.CallTwice(ctx, a.Source, func() *message.Message { return message.New(message.STATUS) })
		if err == nil {
			var status message.NodeStatus
			err = json.Unmarshal(a.Data, &status)
			return status.TimeMS, err
		}
		if !wait.Sleep(ctx, rpc.StatusRetry) { // the node may have failed, and the company then elects another leader
			return 0, stopped(ctx)
		}
	}
}
