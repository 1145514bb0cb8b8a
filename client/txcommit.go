package client

import (
	"bytes"
	"context"
	"crypto/sha256"
	"slices"

	"dmalloc/internal/client/commit"
	"dmalloc/internal/client/kv"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/command/hold"
	"dmalloc/message"
)

// commit sends the transaction to the companies. Aborted means that it must be built again.
func (tx *Tx) commit() error {
	err := tx.checkPlan()
	if err == nil {
		err = tx.send()
	}
	if err == nil {
		tx.reserved.Close() // the reservations have become allocations
	}
	if message.CodeOf(err) != message.Missing {
		return err
	}

	// A table is missing. Only the current directory reveals whether the cluster was rolled back since the plan was made.
	tx.h.RPC.CurrentDirectory(tx.ctx)
	if tx.checkPlan() == nil {
		return err
	}
	if tx.steps != nil {
		tx.steps.ForgetRefusal() // it was for the outdated plan
	}
	return message.Errorf(message.Aborted, "%v", err)
}

// checkPlan fails if a restore has replaced a table that the transaction uses.
func (tx *Tx) checkPlan() (err error) {
	for i := 0; i < len(tx.items) && err == nil; i++ {
		err = tx.h.RPC.CheckTables(tx.planned, tx.items[i].Key)
	}
	return err
}

// maxSendTries is how often send tries a transaction whose bytes turn out to be in other companies.
const maxSendTries = 3

// send commits the transaction's parts, and divides it again if keys or bytes turn out to be in other companies.
func (tx *Tx) send() error {
	var trail kv.Trail // the redirects that have been followed
	for try := 0; ; {
		all, err := tx.parts()
		if err != nil || len(all) == 0 {
			return err
		}

		// A keyed transaction is logged even if it only checks, so that its outcome is remembered.
		keyed := tx.steps != nil && tx.h.RPC.Key() != nil
		logged := keyed || slices.ContainsFunc(tx.items, func(x txItem) bool { return x.Changes() })
		err = commit.Transaction{Client: tx.h.RPC, Steps: tx.steps, Parts: all, Logged: logged, NameChecks: tx.nameChecks}.Commit(tx.ctx)
		if moved := commit.RedirectsOf(err); moved != nil { // keys have moved to other companies; this does not count as a try
			if err := tx.h.Store.Reroute(scoped{tx}, &trail, all, moved); err != nil {
				return err
			}
			continue
		}

		// Elsewhere means that some bytes belong to a spanning allocation whose block list the client lacks.
		try++
		if message.CodeOf(err) != message.Elsewhere || try == maxSendTries {
			return err
		}
		for _, x := range tx.items { // reading an item's last byte teaches the client where its allocation continues
			if x.company != 0 || tx.reservationAt(x.at) != nil { // a key, or a new block, which is in one company and not readable yet
				continue
			}
			lastByte := x.at + message.Addr(x.Length()-1)
			if err := tx.h.ReadAt(tx.ctx, make([]byte, 1), lastByte); err != nil {
				return err
			}
		}
	}
}

// parts groups the items by company and encodes them, with backing addresses.
func (tx *Tx) parts() (map[message.CompanyID][]byte, error) {
	all := map[message.CompanyID][]byte{}
	items := map[message.CompanyID]int{} // how many each company has
	for _, x := range tx.items {
		if x.company != 0 { // a key
			all[x.company] = tx.h.Store.AppendRouted(all[x.company], x.company, &x.Item)
			items[x.company]++
			continue
		}

		if x.Kind == message.TakeBlock || x.Kind == message.FreeBlock {
			c, _ := x.at.Company()
			y := x.Item
			y.Address = x.at
			all[c] = message.AppendItem(all[c], &y)
			items[c]++
			continue
		}

		// Bytes are split where their allocation continues in another company.
		for n := x.Length(); n > 0; { // x is a copy, and shrinks to the bytes that remain
			p, err := tx.h.Memory.FindNamed(tx.ctx, x.at, x.named)
			if err != nil {
				return nil, err
			}
			part := n
			if p.Left > 0 { // the bytes until the end of the block; 0 if the allocation is not known to span companies
				part = min(part, p.Left)
			}

			y := x.Item
			y.Address = p.Backing
			y.Of = p.Txn // identifies a spanning allocation to a company other than its home
			switch x.Kind {
			case message.SetBytes:
				y.Data = x.Data[:part]
			case message.CheckBytes:
				y.Size = part
				y.Data = x.Data[:part]
				if part > message.MaxPlain { // long data is compared by its hash
					sum := sha256.Sum256(y.Data)
					y.Data = sum[:]
				}
			}

			all[p.Company] = message.AppendItem(all[p.Company], &y)
			items[p.Company]++
			n -= part
			if n > 0 {
				x.Data = x.Data[part:]
				x.Size = n
				x.at = x.at + message.Addr(part)
			}
		}
	}

	for c, b := range all {
		if err := tx.h.Store.CheckTxSize(c, items[c], uint64(len(b))); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// nameChecks returns the checks for a company's part of the transaction.
func (tx *Tx) nameChecks(c message.CompanyID) []message.NameCheck {
	var checks rpc.CheckSet
	for i := range tx.items {
		checks.AddFor(c, tx.items[i].named)
	}
	return checks.List
}

// commitOnce commits a transaction at most once, however often it is called with the same id. build adds the checks and changes, and
// runs once for each attempt, on a Heap of its own. commitOnce returns the last attempt.
func (h *Heap) commitOnce(ctx context.Context, id message.ClientID, r rpc.Repetition, build func(tx *Tx) error) (tx *Tx, err error) {
	once := commit.Once{Client: h.RPC, ID: id, Repetition: r, Progress: h.progress}
	err = once.Run(ctx, func(steps *commit.Steps) error {
		tx = &Tx{h: h.derive(steps.Client), ctx: ctx, steps: steps}
		defer tx.releaseReservations()
		if err := build(tx); err != nil {
			return err
		}
		return tx.commit()
	})
	return tx, err
}

// failedCheckIndex returns the index in tx.items of the check that failed, or -1 if it is unknown.
func (tx *Tx) failedCheckIndex() int {
	c, number := tx.steps.FailedCheck()
	if number == 0 {
		return -1
	}

	// The refusal numbers the check within the company's encoded part, from 1, and not within tx.items. So take the encoding of
	// that check, and then encode each of tx.items alone, until one contains it.
	all, err := tx.parts()
	if err != nil {
		return -1
	}
	items, err := message.ParseItems(all[c])
	if err != nil || number > uint64(len(items)) {
		return -1
	}

	want := message.AppendItem(nil, &items[number-1])
	for i := range tx.items {
		one := Tx{h: tx.h, ctx: tx.ctx, items: tx.items[i : i+1]}
		part, err := one.parts()
		if err == nil && bytes.Contains(part[c], want) {
			return i
		}
	}
	return -1
}

// changedCompanies lists the companies in which a transaction changed something.
func (tx *Tx) changedCompanies() []message.CompanyID {
	all, err := tx.parts()
	if err != nil {
		return nil // the transaction has still committed
	}
	companies := []message.CompanyID{}
	for c, part := range all {
		items, _ := message.ParseItems(part)
		if slices.ContainsFunc(items, func(x message.Item) bool { return x.Changes() }) {
			companies = append(companies, c)
		}
	}
	slices.Sort(companies)
	return companies
}

// refuseIfHeld fails if an impatient caller's steering (admin.Steered) would refuse one of the transaction's parts. A refusal
// during the commit would come too late: the other parts would stay prepared, and lock their data until the hold ends.
func (tx *Tx) refuseIfHeld(ctx context.Context) error {
	if !hold.IsImpatient(ctx) {
		return nil
	}

	parts, _ := tx.parts() // the commit reports an error
	for company := range parts {
		m := message.New(message.PREPARE)
		m.Company = company
		if _, err := rpc.ConfinementOf(ctx).OnlyNode(m); err != nil {
			return err
		}
	}
	return nil
}
