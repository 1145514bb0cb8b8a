package drill

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// Bank runs transactions.
type Bank interface {
	// Atomically calls f, possibly several times, and commits its changes atomically or not at all.
	Atomically(ctx context.Context, f func(tx Tx) error) error
}

// Tx is a transaction in progress. client.Tx implements it.
type Tx interface {
	Load(a message.Addr) (uint64, error)
	Store(a message.Addr, n uint64) error
	Add(a message.Addr, delta uint64) error
}

// BankOf returns a Bank that uses h, or nil if h does not support transactions.
func BankOf(h Heap) Bank {
	if c, ok := h.(*client.Heap); ok {
		return heapBank{c}
	}
	return nil
}

type heapBank struct{ h *client.Heap }

func (b heapBank) Atomically(ctx context.Context, f func(tx Tx) error) error {
	return b.h.Atomically(ctx, func(tx *client.Tx) error { return f(tx) })
}

// BankResult is the result of the bank workload.
type BankResult struct {
	Transfers int `json:"transfers"` // committed transfers
	Unknown   int `json:"unknown"`   // transfers without a reply; the final check resolves them
	Counted   int `json:"counted"`   // reads of all accounts in one transaction
	Companies int `json:"companies"` // companies that hold an account
	failed    bool
}

func (m *BankResult) String() string {
	text := fmt.Sprintf("bank: %s between accounts in %d of the companies", count(m.Transfers, "transfer"), m.Companies)
	if !m.failed {
		text += fmt.Sprintf("; the total was correct in all %d checks", m.Counted)
	}
	return text
}

const (
	tellers        = 2
	initialBalance = 1000 // of each account
)

var errInsufficientFunds = errors.New("insufficient funds")

// bank is the transaction workload. During the faults, tellers transfer money between accounts in several companies, and another
// client repeatedly checks the total (DRILL51).
type bank struct {
	heap          Heap // allocates and frees the accounts
	client        Bank // reads the balances
	cfg           Config
	blocks        []message.Addr // one per company
	accounts      []message.Addr // two per block
	tellers       []*teller
	result        BankResult
	auditFindings []history.Finding // owned by the audit goroutine
	found         []history.Finding // all other findings
}

// teller transfers money. Each attempt reads the previous attempt number from the teller's word and stores its own, in the same
// transaction. The committed attempts therefore form a chain from the word's final value, even those without a reply (DRILL52).
type teller struct {
	client   Bank
	rng      *rand.Rand
	word     message.Addr
	attempts []transfer
	acked    []int // numbers of the acknowledged attempts
	unknown  int
	accounts []message.Addr
}

// transfer is one attempt at a transfer. Attempts are numbered from 1, in the order of teller.attempts.
type transfer struct {
	previous uint64 // the attempt number that it read from the teller's word
	from, to int
	amount   uint64
}

// newBank creates the accounts. It runs before the clients start.
func (r *run) newBank(ctx context.Context) error {
	b := &bank{cfg: r.cfg}
	r.bank = b
	for i := range tellers + 1 {
		heap, done, err := r.cluster.Dial(ctx, r.cfg.IDs[i%len(r.cfg.IDs)])
		if err != nil {
			return err
		}
		r.closers = append(r.closers, done)
		do := r.cluster.Bank(heap)
		if i == 0 {
			b.heap, b.client = heap, do
			if b.blocks, err = allocateSpread(ctx, heap, min(maxSpreadCompanies, r.cfg.Companies)); err != nil {
				return err
			}
			for _, a := range b.blocks {
				b.accounts = append(b.accounts, a, a+spreadBlockSize/2)
			}
			continue
		}
		b.tellers = append(b.tellers, &teller{client: do, accounts: b.accounts, rng: rand.New(rand.NewPCG(r.cfg.Seed, 0xba00+uint64(i))),
			word: b.blocks[i%len(b.blocks)] + message.Addr(i)*message.PageSize})
	}
	b.result.Companies = len(b.blocks)
	return b.client.Atomically(ctx, func(tx Tx) error {
		for _, a := range b.accounts {
			if err := tx.Store(a, initialBalance); err != nil {
				return err
			}
		}
		return nil
	})
}

// free frees the accounts.
func (b *bank) free(ctx context.Context) error {
	left, err := freeAll(ctx, b.heap, b.blocks)
	b.blocks = left
	return err
}

// close frees the accounts after all checks that read them.
func (b *bank) close(ctx context.Context) []history.Finding {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), b.cfg.Timeout)
	defer cancel()
	if err := b.free(ctx); err != nil {
		return []history.Finding{{Check: history.Stuck, Text: fmt.Sprintf("cannot free an account: %v", err)}}
	}
	return nil
}

// abandon cleans up after a run that failed to start.
func (b *bank) abandon(ctx context.Context) {
	if b == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), b.cfg.Timeout)
	defer cancel()
	_ = b.free(ctx) // the caller reports why the run failed to start
}

// work transfers money until stop is closed.
func (t *teller) work(ctx context.Context, stop <-chan struct{}, cfg Config) {
	for sleepUnlessStopped(ctx, stop, backgroundSlowdown*time.Second/time.Duration(cfg.Rate)) {
		call, cancel := context.WithTimeout(ctx, cfg.Timeout)
		err := t.move(call)
		cancel()
		switch {
		case err == nil:
			t.acked = append(t.acked, len(t.attempts))
		case !errors.Is(err, errInsufficientFunds):
			t.unknown++
		}
	}
}

func (t *teller) move(ctx context.Context) error {
	from, n := t.rng.IntN(len(t.accounts)), 1+t.rng.Uint64N(initialBalance/4)
	to := (from + 1 + t.rng.IntN(len(t.accounts)-1)) % len(t.accounts)
	return t.client.Atomically(ctx, func(tx Tx) error {
		before, err := tx.Load(t.word)
		if err != nil {
			return err
		}
		had, err := tx.Load(t.accounts[from])
		if err != nil {
			return err
		}
		if had < n {
			return errInsufficientFunds
		}
		t.attempts = append(t.attempts, transfer{before, from, to, n})
		return errors.Join(tx.Store(t.accounts[from], had-n), tx.Add(t.accounts[to], n), tx.Store(t.word, uint64(len(t.attempts))))
	})
}

// balances reads all accounts in one transaction.
func (b *bank) balances(ctx context.Context) (all []uint64, err error) {
	err = b.client.Atomically(ctx, func(tx Tx) error {
		all, err = wordsAt(tx.Load, b.accounts)
		return err
	})
	return all, err
}

// audit checks that the total of all accounts is unchanged, until stop is closed (DRILL51).
func (b *bank) audit(ctx context.Context, stop <-chan struct{}) {
	for sleepUnlessStopped(ctx, stop, backgroundSlowdown*time.Second/time.Duration(b.cfg.Rate)) && len(b.auditFindings) == 0 {
		call, cancel := context.WithTimeout(ctx, b.cfg.Timeout)
		all, err := b.balances(call)
		cancel()
		if err != nil {
			continue // expected during faults; the final check reports errors that persist
		}
		b.result.Counted++
		if wrong := history.WrongTotal(all, initialBalance); wrong != "" {
			b.auditFindings = append(b.auditFindings, history.Finding{Check: history.Unsound, Text: "a transaction read " + wrong})
		}
	}
}

// check determines which transfers committed, and verifies that they explain the final balances.
func (b *bank) check(ctx context.Context) []history.Finding {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), b.cfg.RecoveryTimeout)
	defer cancel()
	want := make([]uint64, len(b.accounts))
	for i := range want {
		want[i] = initialBalance
	}
	for _, t := range b.tellers {
		b.result.Unknown += t.unknown
		last, err := t.fence(ctx)
		if err != nil {
			b.report(history.Stuck, "no transaction succeeded within %v after healing: %v", b.cfg.RecoveryTimeout, err)
			return b.findings()
		}
		done := t.committed(last)
		for _, n := range t.acked {
			if !done[n] {
				b.report(history.Lost, "a transfer of %d from account %d to account %d was acknowledged but not applied", t.attempts[n-1].amount, t.attempts[n-1].from, t.attempts[n-1].to)
			}
		}
		for n := range done {
			x := t.attempts[n-1]
			want[x.from] -= x.amount
			want[x.to] += x.amount
			b.result.Transfers++
		}
	}
	all, err := b.balances(ctx)
	if err != nil {
		b.report(history.Stuck, "cannot read the accounts after healing: %v", err)
		return b.findings()
	}
	if wrong := history.WrongTotal(all, initialBalance); wrong != "" {
		b.report(history.Unsound, "the final read returned %s", wrong)
	} else if fmt.Sprint(all) != fmt.Sprint(want) {
		b.report(history.Twice, "the final balances are %d, but the committed transfers should result in %d", all, want)
	}
	return b.findings()
}

// fence reads the teller's word and resets it, so that no transfer still in flight can commit later.
func (t *teller) fence(ctx context.Context) (last uint64, err error) {
	err = t.client.Atomically(ctx, func(tx Tx) error {
		if last, err = tx.Load(t.word); err != nil {
			return err
		}
		return tx.Store(t.word, 0)
	})
	return last, err
}

// committed returns the numbers of the committed attempts, by following the chain back from last.
func (t *teller) committed(last uint64) map[int]bool {
	all := map[int]bool{}
	for n := int(last); n > 0 && n <= len(t.attempts) && !all[n]; n = int(t.attempts[n-1].previous) {
		all[n] = true
	}
	return all
}

func (b *bank) report(check, format string, args ...any) {
	b.found = append(b.found, history.Finding{Check: check, Text: fmt.Sprintf(format, args...)})
}

func (b *bank) findings() []history.Finding {
	all := append(b.found, b.auditFindings...)
	b.result.failed = len(all) > 0
	return history.AtMost(all)
}
